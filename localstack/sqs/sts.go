package sqs

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// sessionPrefix begins the session tokens that the emulator issues. The expiry follows, in
// Unix seconds, so the server keeps no state for them.
const sessionPrefix = "onceline-session-until-"

// The limits of AssumeRole's DurationSeconds, and its default.
const (
	minSession     = 900
	maxSession     = 43_200
	defaultSession = 3600
)

func (*Server) getCallerIdentity(r *request) (elements, *apiError) {
	account := r.scope.account
	return textElements("Account", account, "UserId", account, "Arn", r.scope.principal()), nil
}

// assumeRole issues temporary credentials for the role's account. Every role exists, and
// has the permissions of [Server.Restrict].
func (s *Server) assumeRole(r *request) (elements, *apiError) {
	role := strings.Split(r.form.Get("RoleArn"), ":")
	if len(role) < 6 || !isAccount(role[4]) {
		return nil, snsError(http.StatusBadRequest, "ValidationError", "RoleArn is not the ARN of a role.")
	}
	seconds, err := strconv.ParseInt(cmp.Or(r.form.Get("DurationSeconds"), itoa(defaultSession)), 10, 64)
	if err != nil || seconds < minSession || seconds > maxSession {
		return nil, snsError(http.StatusBadRequest, "ValidationError", "DurationSeconds must be between %d and %d.", minSession, maxSession)
	}
	account, session := role[4], r.form.Get("RoleSessionName")
	expiry := s.clock.Now().Unix() + seconds
	credentials := textElements("AccessKeyId", cmp.Or(s.accessKey, account), "SecretAccessKey", "onceline",
		"SessionToken", sessionPrefix+strconv.FormatInt(expiry, 10), "Expiration", time.Unix(expiry, 0).UTC().Format(time.RFC3339))
	user := textElements("AssumedRoleId", account+":"+session, "Arn", "arn:"+role[1]+":sts::"+account+":assumed-"+role[5]+"/"+session)
	return append(parentElement("Credentials", credentials), parentElement("AssumedRoleUser", user)...), nil
}

// checkSession refuses a session token that the emulator issued and that has expired
// (SQS-F-703). It accepts any other token.
func (s *Server) checkSession(token string) *apiError {
	until, issued := strings.CutPrefix(token, sessionPrefix)
	if expiry, _ := strconv.ParseInt(until, 10, 64); issued && s.clock.Now().Unix() >= expiry {
		return newAPIError(http.StatusForbidden, commonShapePrefix+"ExpiredTokenException", "ExpiredToken", "The security token included in the request is expired")
	}
	return nil
}
