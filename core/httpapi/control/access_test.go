package control

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"

	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
)

// policy refuses the question refuse, and keeps all that it was asked.
type policy struct {
	refuse string
	asked  []string
}

// Allow implements access.Policy.
func (p *policy) Allow(_ *http.Request, op access.Operation, name string) (access.Grant, error) {
	question := string(op) + " " + name
	p.asked = append(p.asked, question)
	if question == p.refuse {
		return access.Grant{}, access.ErrDenied
	}
	return access.Grant{}, nil
}

// send sends a request to a server without subscriptions, which panics unless the
// request is refused.
func (p *policy) send(t *testing.T, method, path, body string) {
	t.Helper()
	h := httpapi.New(httpapi.Options{Access: p, Control: New(nil, Options{Access: p})})
	answer := httptest.NewRecorder()
	h.ServeHTTP(answer, httptest.NewRequest(method, Root+path, strings.NewReader(body)))
	if answer.Code != http.StatusForbidden {
		t.Errorf("%s %s: %d %s", method, path, answer.Code, answer.Body)
	}
}

func TestEveryRouteAsks(t *testing.T) {
	for _, r := range routes() {
		path := strings.NewReplacer("{id}", "s", "{path...}", "a/b").Replace(r.pattern)
		p := &policy{refuse: "subscribe v1/__ds" + path}
		if p.send(t, r.method, path, ""); len(p.asked) != 1 {
			t.Errorf("%s %s asks %q", r.method, path, p.asked)
		}
	}
}

func TestStreamsOfASubscriptionAreAskedFor(t *testing.T) {
	const create = `{"type":"pull-wake","pattern":"/chat/**","streams":["b/","a"],"wake_stream":"w"}`
	for _, c := range []struct {
		method, path, body string
		want               []string
	}{
		{"PUT", "/subscriptions/s", create,
			[]string{"readall v1/chat/**", "append v1/w", "read v1/a", "read v1/b"}},
		{"POST", "/subscriptions/s/streams", `{"streams":["/a/b","c"]}`, []string{"read v1/a/b", "read v1/c"}},
	} {
		for i, question := range c.want {
			p := &policy{refuse: question}
			if p.send(t, c.method, c.path, c.body); !slices.Equal(p.asked[1:], c.want[:i+1]) {
				t.Errorf("%s %s asks %q, want %q", c.method, c.path, p.asked[1:], c.want[:i+1])
			}
		}
	}
}

// Strangers may send reports: their tokens are checked later. An ack of nothing is many times as
// large in memory.
func TestAcksOfNothingAreNotDecoded(t *testing.T) {
	for _, ack := range []string{"{}", "null", "0"} {
		body := `{"acks":[` + strings.Repeat(ack+",", 1<<17) + ack + `]}`
		r := httptest.NewRequest(http.MethodPost, Root+"/subscriptions/s/ack", strings.NewReader(body))
		r.Header.Set("Authorization", "Bearer x")
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := readReport(r)
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, errBody) || used > uint64(10*len(body)) {
			t.Errorf("%s: %v after %d bytes of memory for a body of %d", ack, err, used, len(body))
		}
	}
}
