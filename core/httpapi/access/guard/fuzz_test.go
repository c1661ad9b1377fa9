package guard_test

import (
	"bufio"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

const onlyChat = `
[[allow]]
subject = "ann"
may     = ["read", "append", "create", "delete"]
streams = ["chat/**"]
`

// inChat reports whether a path is one that the rules above are about.
func inChat(path string) bool { return path == "chat" || strings.HasPrefix(path, "chat/") }

// FuzzNobodyLeavesAPrefix sends requests as they come from the network, and looks at the
// streams that they reach.
func FuzzNobodyLeavesAPrefix(f *testing.F) {
	for _, target := range []string{
		"chat/a", "chat", "chat%2Fa", "chat/..%2Fsecret", "chat%2F..%2Fsecret", "chat/%2e%2e/secret", "chat/./../secret",
		"chat//secret", "/chat/a", "//secret", "Chat/a", "CHAT%2fa", "chat/a/", "chat%00/a", "chat%5C..%5Csecret", "chatter",
		"secret?/chat/a", "secret%3F/chat/a", "secret#/chat/a", "chat/%252e%252e/secret", "__ds/subscriptions/a", "chat;/../secret", "*",
	} {
		f.Add(target, "")
		f.Add("chat/fork", target)
		f.Add("chat/fork", httpapi.Root+target)
	}
	f.Fuzz(func(t *testing.T, target, source string) {
		policy, store := newFixture(t, onlyChat), httpapitest.New()
		store.Before = func(op string, name stream.Name) error {
			if !inChat(name.Path()) {
				t.Errorf("%s of %q by %q, forked from %q", op, name, target, source)
			}
			return nil
		}
		h := httpapi.New(httpapi.Options{Access: policy, Writer: store, Reader: store, Tails: store})
		for _, method := range []string{"PUT", "HEAD", "GET", "POST", "DELETE"} {
			r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(method + " " + httpapi.Root + target + " HTTP/1.1\r\nHost: a\r\n\r\n")))
			if err != nil {
				return
			}
			r.URL.RawQuery = "" // a live read would wait
			r.Header = http.Header{"Authorization": {"Bearer ann"}, "Content-Type": {"text/plain"}}
			if source != "" {
				r.Header["Stream-Forked-From"] = []string{source}
			}
			h.ServeHTTP(httptest.NewRecorder(), r)
		}
	})
}

// FuzzNoPatternMatchesMore looks for a pattern that the rules allow, and that matches a stream
// outside of them.
func FuzzNoPatternMatchesMore(f *testing.F) {
	for _, pattern := range []string{"chat/**", "**", "*", "*/a", "chat", "**/chat/**", "chat/**/a", "/chat/**/", "chat*", "", "chat/../**"} {
		f.Add(pattern, "secret/a")
		f.Add(pattern, "chatter")
	}
	f.Fuzz(func(t *testing.T, pattern, path string) {
		pattern = wake.NormalisePath(pattern)
		if !wake.Match(pattern, path) || inChat(path) || wake.CheckPath(path) != nil {
			return
		}
		policy := newFixture(t, onlyChat)
		if _, err := policy.question(http.MethodPut, "ann", access.ReadAll, stream.DefaultBucket+"/"+pattern); err == nil {
			t.Errorf("%q matches %q", pattern, path)
		}
	})
}
