package guard

import (
	"net/http"
	"strings"

	"ursula/core/httpapi/access"
)

const realm = `Bearer realm="ursula"`

// maxDescription bounds the reason in WWW-Authenticate. Proxies refuse responses with large headers.
const maxDescription = 800

// missing is the refusal of a request without a credential. It does not show the Authorization
// header, which may be a bare token.
func missing(r *http.Request) error {
	reason := "send a token as the header 'Authorization: Bearer TOKEN', or as the query parameter 'token'"
	if r.Header.Get("Authorization") != "" {
		reason = "the header Authorization has no Bearer token: " + reason
	}
	return &access.Unauthenticated{Challenge: realm, Reason: reason}
}

// invalid is the refusal of a credential, as RFC 6750 wants it.
func invalid(reason error) error {
	text := reason.Error()
	return &access.Unauthenticated{Challenge: realm + `, error="invalid_token", error_description="` + description(text) + `"`, Reason: text}
}

// description returns a reason in the characters that RFC 6750 allows: printable ASCII without
// double quotes and backslashes.
func description(reason string) string {
	text := strings.Map(func(r rune) rune {
		switch {
		case r == '"':
			return '\''
		case r == '\\' || r < ' ' || r > '~':
			return '?'
		}
		return r
	}, reason)
	return text[:min(len(text), maxDescription)]
}
