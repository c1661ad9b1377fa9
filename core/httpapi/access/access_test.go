package access_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"ursula/core/httpapi/access"
)

func TestCredential(t *testing.T) {
	for _, c := range []struct{ name, header, query, want string }{
		{"none", "", "offset=-1", ""},
		{"header", "Bearer abc", "", "abc"},
		{"header in other case", "bearer  abc", "", "abc"},
		{"other scheme", "Basic abc", "", ""},
		{"query", "", "offset=-1&token=a%2Eb&live=sse", "a.b"},
		{"query beside another scheme", "Basic abc", "token=def", "def"},
		{"the header wins", "Bearer abc", "token=def", "abc"},
		{"an empty header wins", "Bearer ", "token=def", ""},
		{"another parameter", "", "atoken=def&token", ""},
		{"broken escape", "", "token=%zz", ""},
	} {
		r := httptest.NewRequest(http.MethodGet, "/v1/stream/a?"+c.query, nil)
		r.Header.Set("Authorization", c.header)
		if got := access.Credential(r); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestExplain(t *testing.T) {
	for name, c := range map[string]struct {
		err                error
		challenge, seconds string
	}{
		"denied":          {access.ErrDenied, "", ""},
		"unauthenticated": {fmt.Errorf("read: %w", &access.Unauthenticated{Challenge: "Bearer", Reason: "expired"}), "Bearer", ""},
		"throttled":       {&access.Throttled{After: 1200 * time.Millisecond}, "", "2"},
		"throttled, ever": {&access.Throttled{After: 1<<63 - 1}, "", "9223372037"},
		"throttled, soon": {&access.Throttled{}, "", "1"},
	} {
		header := make(http.Header)
		access.Explain(header, c.err)
		if header.Get("WWW-Authenticate") != c.challenge || header.Get("Retry-After") != c.seconds {
			t.Errorf("%s: %v", name, header)
		}
	}
}

func TestAllowAllAllocatesNothing(t *testing.T) {
	var policy access.Policy = access.AllowAll{}
	r := httptest.NewRequest(http.MethodPost, "/v1/stream/a", nil)
	if n := testing.AllocsPerRun(100, func() {
		grant, err := policy.Allow(r, access.Append, "v1/a")
		if err != nil {
			t.Error(err)
		}
		grant.End()
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
