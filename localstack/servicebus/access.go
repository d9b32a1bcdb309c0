package servicebus

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Claims is a set of the permissions that a shared access policy grants: Send,
// Listen and Manage, which Azure calls claims (SB-F-67).
type Claims uint8

// The claims. Manage includes the other two.
const (
	Send Claims = 1 << iota
	Listen
	Manage = 1<<iota | Send | Listen
)

func (c Claims) String() string {
	if name := map[Claims]string{Send: "Send", Listen: "Listen", Manage: "Manage"}[c]; name != "" {
		return name
	}
	return "Send,Listen"
}

// accessKey is a shared access policy.
type accessKey struct {
	secret string
	claims Claims
}

// SharedAccessKey adds a key that has all claims. See [SharedAccessPolicy].
func SharedAccessKey(name, key string) Option { return SharedAccessPolicy(name, key, Manage) }

// SharedAccessPolicy adds a key with which clients can sign tokens. A server with keys
// refuses links without a token, and tokens that have a wrong signature, are for another
// entity or have expired. It detaches links when their token expires. A server without keys
// accepts every client.
func SharedAccessPolicy(name, key string, claims Claims) Option {
	return func(s *Server) { s.keys[name] = accessKey{key, claims} }
}

// Restrict limits every client to these claims, whatever its key. It applies to later
// requests and to links that are attached later. Restrict(Manage) lifts the limit.
func (s *Server) Restrict(claims Claims) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.withheld = Manage &^ claims
}

// checkKey returns the claims of a client that presents a key, or 0 if the key
// is wrong.
func (s *Server) checkKey(name, key string) Claims {
	if len(s.keys) == 0 {
		return Manage
	}
	if k := s.keys[name]; hmac.Equal([]byte(k.secret), []byte(key)) {
		return k.claims
	}
	return 0
}

// claimsOfLocked returns the claims that a connection has on an entity.
func (s *Server) claimsOfLocked(c *conn, entity string) Claims {
	if len(s.keys) == 0 {
		return Manage &^ s.withheld
	}
	return (c.keyed | c.claims[entity]) &^ s.withheld
}

// neededClaims returns the claims that allow a link to address. Any one of them
// is enough. It returns 0 for $cbs.
func (l *link) neededClaims(address string) Claims {
	switch {
	case entityOf(address) == "":
		return 0
	case l.ch.c.s.nodeAtLocked(address) != nil:
		return Send | Listen
	case l.receives:
		return Send
	}
	return Listen
}

// missingClaims returns the claims that the link needs and lacks, or 0 if it
// may attach.
func (l *link) missingClaims(address string) Claims {
	need := l.neededClaims(address)
	if s := l.ch.c.s; s.claimsOfLocked(l.ch.c, entityOf(address))&need != 0 && s.roleGrants(need) {
		return 0
	}
	return need
}

func denialText(need Claims, address string) string {
	return "Unauthorized access. '" + need.String() + "' claim(s) are required to perform this operation on '" + address + "'."
}

// entityOf returns the map key of the entity that a link address or a token's
// audience refers to. It returns "" for $cbs.
func entityOf(address string) string {
	k := entityKey(address)
	if k == "$cbs" {
		return ""
	}
	return strings.TrimSuffix(strings.TrimSuffix(k, "$management"), "/")
}

// checkToken returns the claims of a token for an audience, or 0 and the reason
// for refusing it. Expiry uses real time, as the client does.
func (s *Server) checkToken(token, audience string) (claims Claims, reason string) {
	if len(s.keys) == 0 {
		return Manage, ""
	}
	fields, ok := strings.CutPrefix(token, "SharedAccessSignature ")
	if !ok {
		return 0, "InvalidSignature: the token is not a shared access signature."
	}
	var sr, sig, se, skn string
	for _, f := range strings.Split(fields, "&") {
		k, v, _ := strings.Cut(f, "=")
		switch k {
		case "sr":
			sr = v
		case "sig":
			sig = v
		case "se":
			se = v
		case "skn":
			skn = v
		}
	}
	if name, err := url.QueryUnescape(skn); err == nil {
		skn = name
	}
	k, ok := s.keys[skn]
	if !ok {
		return 0, "InvalidSignature: The token has an invalid signature."
	}
	mac := hmac.New(sha256.New, []byte(k.secret))
	mac.Write([]byte(sr + "\n" + se))
	given, err := url.QueryUnescape(sig)
	if err != nil || !hmac.Equal([]byte(given), []byte(base64.StdEncoding.EncodeToString(mac.Sum(nil)))) {
		return 0, "InvalidSignature: The token has an invalid signature."
	}
	until, err := strconv.ParseInt(se, 10, 64)
	if err != nil {
		return 0, "MalformedToken: The token has no valid expiration time."
	}
	if end := time.Unix(until, 0).UTC(); end.Before(time.Now()) { // SB-F-72
		return 0, "ExpiredToken: The token is expired. Expiration time: '" + end.Format(time.DateTime) + "Z'"
	}
	scope, err := url.QueryUnescape(sr)
	if !strings.Contains(scope, "://") && strings.Contains(strings.ToLower(audience), "://"+strings.ToLower(scope)) {
		scope = "" // a token for the bare host name covers the whole namespace
	}
	if err != nil || !isWithinScope(entityKey(audience), entityKey(scope)) {
		return 0, "InvalidAudience: the token is not for '" + audience + "'."
	}
	return k.claims, ""
}

// isWithinScope reports whether a path is at or below a scope.
func isWithinScope(path, scope string) bool {
	path, _, _ = strings.Cut(path, "?")
	scope, _, _ = strings.Cut(scope, "?")
	scope = strings.TrimSuffix(scope, "/")
	return scope == "" || path == scope || strings.HasPrefix(path, scope+"/")
}
