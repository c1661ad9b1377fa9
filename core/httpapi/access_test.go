package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/stream"
)

// policy is told of each question, as "operation name", and answers it.
type policy func(question string) error

// Allow implements access.Policy.
func (p policy) Allow(_ *http.Request, op access.Operation, name string) (access.Grant, error) {
	return access.Grant{}, p(string(op) + " " + name)
}

// untouched is a request body that must not be read.
type untouched struct{ t *testing.T }

func (u untouched) Read([]byte) (int, error) {
	u.t.Error("the body was read")
	return 0, errors.New("read")
}

// refused sends a request that is refused, with a body that must not be read, to a
// store that must not be asked. It returns the answer and the questions before it.
func refused(t *testing.T, refuse string, r *http.Request) (answer *httptest.ResponseRecorder, asked []string) {
	t.Helper()
	st := httpapitest.New()
	st.Before = func(op string, name stream.Name) error {
		t.Errorf("%s of %s", op, name)
		return nil
	}
	h := newHandler(st, func(o *Options) {
		o.Access = policy(func(question string) error {
			asked = append(asked, question)
			if question == refuse {
				return access.ErrDenied
			}
			return nil
		})
		o.Control = http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("control was reached") })
	})
	answer = httptest.NewRecorder()
	h.ServeHTTP(answer, r)
	return answer, asked
}

func TestEveryRouteAsks(t *testing.T) {
	questions := map[string]string{
		"GET": "read v1/a/b", "HEAD": "read v1/a/b", "POST": "append v1/a/b",
		"PUT": "create v1/a/b", "DELETE": "delete v1/a/b",
	}
	for method := range strings.SplitSeq(methods, ", ") {
		if method == http.MethodOptions { // a browser's preflight has no credentials
			continue
		}
		for target, question := range map[string]string{
			"a/b":                      questions[method],
			"a%2Fb?offset=-1&live=sse": questions[method],
			"__ds/subscriptions/s":     "subscribe v1/__ds/subscriptions/s",
		} {
			r := httptest.NewRequest(method, Root+target, untouched{t})
			answer, asked := refused(t, question, r)
			if answer.Code != http.StatusForbidden || !slices.Equal(asked, []string{question}) {
				t.Errorf("%s %s: %d after %q, want %q", method, target, answer.Code, asked, question)
			}
		}
	}
}

// TestRefusalsOfAPolicy wants each refusal of a policy in its place of the protocol, and a hidden
// stream to look like one that does not exist.
func TestRefusalsOfAPolicy(t *testing.T) {
	st := httpapitest.New()
	answer := func(refusal error, method, query string) *httptest.ResponseRecorder {
		h := newHandler(st, func(o *Options) { o.Access = policy(func(string) error { return refusal }) })
		w := httptest.NewRecorder()
		r := httptest.NewRequest(method, Root+"a"+query, strings.NewReader("x"))
		r.Header.Set("Content-Type", "text/plain")
		h.ServeHTTP(w, r)
		return w
	}
	for _, c := range []struct {
		refusal       error
		status        int
		header, value string
	}{
		{access.ErrDenied, http.StatusForbidden, "Www-Authenticate", ""},
		{&access.Unauthenticated{Challenge: `Bearer realm="ursula"`}, http.StatusUnauthorized, "Www-Authenticate", `Bearer realm="ursula"`},
		{&access.Throttled{After: 3 * time.Second}, http.StatusTooManyRequests, "Retry-After", "3"},
	} {
		if w := answer(c.refusal, "GET", ""); w.Code != c.status || w.Header().Get(c.header) != c.value {
			t.Errorf("%v: %d %v", c.refusal, w.Code, w.Header())
		}
	}
	for _, method := range []string{"GET", "HEAD", "POST", "DELETE"} {
		for _, query := range []string{"", "?offset=-1&live=sse", "?offset=-1&live=long-poll"} {
			hidden, missing := answer(fmt.Errorf("%w: a rule", access.ErrHidden), method, query), answer(nil, method, query)
			if hidden.Code != missing.Code || hidden.Body.String() != missing.Body.String() || !reflect.DeepEqual(hidden.Header(), missing.Header()) {
				t.Errorf("%s %s:\nhidden:  %d %v %s\nmissing: %d %v %s", method, query,
					hidden.Code, hidden.Header(), hidden.Body, missing.Code, missing.Header(), missing.Body)
			}
		}
	}
}

func TestAForkAsksForItsSource(t *testing.T) {
	r := httptest.NewRequest("PUT", Root+"fork", untouched{t})
	r.Header.Set(hForkedFrom, Root+"a%2Fb")
	answer, asked := refused(t, "read v1/a/b", r)
	if want := []string{"create v1/fork", "read v1/a/b"}; answer.Code != http.StatusForbidden || !slices.Equal(asked, want) {
		t.Errorf("%d after %q, want %q", answer.Code, asked, want)
	}
}

// TestRightsOfExtensions wants the documented right for each subresource, before anything else
// happens.
func TestRightsOfExtensions(t *testing.T) {
	for request, want := range map[string]string{
		"GET /docs/a/attrs": "read", "HEAD /docs/a/attrs": "read", "PUT /docs/a/attrs": "create",
		"GET /docs/a/snapshot": "read", "HEAD /docs/a/snapshot/1": "read",
		"PUT /docs/a/snapshot/1": "append", "DELETE /docs/a/snapshot/1": "append",
		"PUT /docs/a/retention/1": "delete", "GET /docs/a/bootstrap": "read", "POST /docs/a/append-batch": "append",
		"GET /docs/a": "read", "POST /docs/a": "append", "PUT /docs/a": "create", "DELETE /docs/a": "delete",
	} {
		method, path, _ := strings.Cut(request, " ")
		part := strings.TrimPrefix(path, "/docs/a")
		builtIn := Root + "a"
		if part != "" {
			name, at, _ := strings.Cut(part[1:], "/")
			builtIn = Root + "__ds/" + name + "/a?offset=" + at
		}
		for target, name := range map[string]string{path: "docs/a", "/docs/key" + path[len("/docs"):]: "docs/key/a", builtIn: "v1/a"} {
			question := want + " " + name
			answer, asked := refused(t, question, httptest.NewRequest(method, target, untouched{t}))
			if answer.Code != http.StatusForbidden || !slices.Equal(asked, []string{question}) {
				t.Errorf("%s %s: %d after %q, want %q", method, target, answer.Code, asked, question)
			}
		}
	}
}
