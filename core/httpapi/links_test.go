package httpapi

import (
	"net/http"
	"strings"
	"testing"

	"ursula/core/httpapi/access"
)

// signedPrefix allows everything, and treats tokens that start with "signed" as those of signed
// URLs.
type signedPrefix struct{}

func (signedPrefix) Allow(r *http.Request, _ access.Operation, _ string) (access.Grant, error) {
	return access.Grant{Private: true, Signed: strings.HasPrefix(access.Credential(r), "signed")}, nil
}

func TestLinksKeepOnlyTheTokenOfTheURL(t *testing.T) {
	for _, c := range []struct{ name, query, bearer, inLocation, inLink string }{
		{"no token", "", "", "", ""},
		{"signed URL", "token=signed.1", "", "?token=signed.1", "?token=signed.1"},
		{"characters that would end the link", "token=signed>,%0A", "", "?token=signed%3E%2C%0A", "?token=signed%3E%2C%0A"},
		{"other token in the URL", "token=backend", "", "", "?token=backend"},
		{"header", "", "signed.1", "", ""},
		{"header and URL", "token=backend", "signed.1", "", "?token=backend"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := serve(t, func(o *Options) { o.Access = signedPrefix{} })
			do := func(method, path, body string) reply {
				headers := []string{"Content-Type", "application/json"}
				if c.bearer != "" {
					headers = append(headers, "Authorization", "Bearer "+c.bearer)
				}
				return s.do(method, path+c.query, body, headers...)
			}
			created := do("PUT", "a?", "[1,2]")
			s.expect(created, http.StatusCreated, "Location", s.http.URL+Root+"a"+c.inLocation)
			if c.inLocation != "" {
				s.expect(created, http.StatusCreated, "Cache-Control", "no-store")
			}
			s.expect(do("PUT", "__ds/snapshot/a?record=1&", "{}"), http.StatusNoContent)
			s.expect(do("PUT", "__ds/retention/a?record=1&", ""), http.StatusNoContent)
			s.expect(do("GET", "a?record=0&", ""), http.StatusGone, "Cache-Control", "no-store",
				"Link", "<"+s.http.URL+Root+"__ds/bootstrap/a"+c.inLink+`>; rel="alternate"`)
		})
	}
}
