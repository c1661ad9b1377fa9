package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/core/httpapi/access"
)

// policy keeps what it was asked and refuses it.
type policy struct{ asked []string }

// Allow implements access.Policy.
func (p *policy) Allow(_ *http.Request, op access.Operation, name string) (access.Grant, error) {
	p.asked = append(p.asked, string(op)+" "+name)
	return access.Grant{}, access.ErrDenied
}

// TestEveryRouteAsks has no cluster behind the API: a route that is reached panics.
func TestEveryRouteAsks(t *testing.T) {
	for _, r := range routes() {
		path := strings.NewReplacer("{id}", "4", "{group}", "2").Replace(r.path)
		p, answer := &policy{}, httptest.NewRecorder()
		request := httptest.NewRequest(r.method, path, strings.NewReader("{}"))
		request.Host = "localhost"
		Guard(nil, p, New(nil, Options{})).ServeHTTP(answer, request)
		if want := "administer " + path; answer.Code != http.StatusForbidden || len(p.asked) != 1 || p.asked[0] != want {
			t.Errorf("%s %s: %d after %q, want %q", r.method, path, answer.Code, p.asked, want)
		}
	}
}
