package control

import (
	"bytes"
	"cmp"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
)

// maxBody bounds a request's body, in bytes.
const maxBody = 64 << 10

// Error is the API's response to a request that it refused or failed to carry
// out.
type Error struct {
	Status  int    `json:"-"` // HTTP status code
	Message string `json:"error"`
}

func (e *Error) Error() string { return e.Message }

func newError(status int, format string, args ...any) *Error {
	return &Error{status, fmt.Sprintf(format, args...)}
}

// handler adapts a function to [http.Handler]. It writes the function's result
// or error as JSON.
type handler func(*http.Request) (any, error)

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	result, err := h(r)
	refusal, refused := errors.AsType[*Error](err)
	_, created := result.(ArmedFault)
	switch {
	case refused:
		writeJSON(w, refusal.Status, refusal)
	case err != nil:
		writeJSON(w, http.StatusInternalServerError, &Error{Message: err.Error()})
	case result == nil:
		w.WriteHeader(http.StatusNoContent)
	case created && r.Method == http.MethodPost:
		writeJSON(w, http.StatusCreated, result)
	default:
		writeJSON(w, http.StatusOK, result)
	}
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // fails only if the client is gone
}

// readJSON decodes the request's body into to. It accepts any Content-Type, so
// that "curl -d" works. That is safe because withAccessControl refuses forms
// from other origins.
func readJSON(r *http.Request, to any) error {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxBody+1))
	if len(body) > maxBody {
		return newError(http.StatusRequestEntityTooLarge, "the body is larger than %d KiB", maxBody>>10)
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	if err = cmp.Or(err, d.Decode(to)); err == nil && len(bytes.TrimSpace(body[d.InputOffset():])) > 0 {
		err = errors.New("more follows the object")
	}
	if err != nil {
		return newError(http.StatusBadRequest, "the body must be one JSON object: %v", err)
	}
	return nil
}

// withAccessControl wraps next with access control. It refuses requests from
// other origins. Except for /healthz, it also requires the bearer token or, if
// there is no token, a loopback client and Host.
func withAccessControl(next http.Handler, token string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
		scheme, given, _ := strings.Cut(r.Header.Get("Authorization"), " ")
		var refusal *Error
		switch {
		case origin != "" && origin != "http://"+r.Host, site == "cross-site", site == "same-site":
			refusal = newError(http.StatusForbidden, "requests from other origins are refused")
		case r.URL.Path == "/healthz":
		case token == "":
			// Checking Host prevents DNS rebinding, in which a web page's name
			// resolves to a loopback address.
			if !isLoopback(r.RemoteAddr) || !isLoopback(r.Host) {
				refusal = newError(http.StatusForbidden, "without a token, only requests from and to localhost or a loopback address are served")
			}
		case !strings.EqualFold(scheme, "Bearer") || subtle.ConstantTimeCompare([]byte(given), []byte(token)) != 1:
			w.Header().Set("WWW-Authenticate", "Bearer")
			refusal = newError(http.StatusUnauthorized, "the token is missing or wrong; send the header Authorization: Bearer TOKEN")
		}
		if refusal != nil {
			writeJSON(w, refusal.Status, refusal)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func isLoopback(hostPort string) bool {
	host := (&url.URL{Host: hostPort}).Hostname()
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}
