package cdn

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// policy lets everybody read one stream, and the subject "all" do everything.
const policy = `
[[public]]
streams = ["guarded/public/**"]

[[allow]]
subject = "all"
may     = ["read", "append", "create", "delete"]
streams = ["**"]
`

// credentials returns the flags of a server with that policy, and a token of "all".
func credentials(t *testing.T) (flags []string, token string) {
	dir := t.TempDir()
	rules, tokens := filepath.Join(dir, "policy.toml"), filepath.Join(dir, "tokens.toml")
	if err := os.WriteFile(rules, []byte(policy), 0o600); err != nil {
		t.Fatal(err)
	}
	token = strings.TrimSpace(harness.Command(t, nil, "token", "new", "--file", tokens, "--subject", "all"))
	return []string{"--auth", "tokens", "--auth-tokens", tokens, "--policy", rules}, token
}

// credentials reads streams with and without a token, in turn. What the token permits must not
// stay behind for others, and what everybody may read is kept.
func (s *site) credentials(t *testing.T) {
	bearer := wire.Field{Name: "Authorization", Value: "Bearer " + s.token}
	private, public := "guarded/private/"+t.Name(), "guarded/public/"+t.Name()
	for _, stream := range []string{private, public} {
		must(t, s.guarded.Create, stream, "a secret or not", wire.Closing(), bearer)
	}
	member, stranger := newClient(t, s.cache), newClient(t, s.cache)
	member.token = s.token
	for range 3 {
		for _, target := range targets(private) {
			if r := member.get(t, target); !r.OK() {
				t.Errorf("%s with the token: %v", target, r)
			}
			if r := stranger.get(t, target); r.Status != http.StatusUnauthorized {
				t.Errorf("%s without a token: %v", target, r)
			}
		}
		for _, target := range targets(public) {
			for _, c := range []*client{member, stranger, newClient(t, s.cache)} {
				if r := c.get(t, target); !r.OK() {
					t.Errorf("%s: %v", target, r)
				}
			}
		}
	}
}

// privatePolls has clients with a credential wait for the same append. Each of them has to wait at
// the server: if one waited for another's answer, which is not kept, it would begin after that.
func (s *site) privatePolls(t *testing.T) {
	const members = 3
	bearer := wire.Field{Name: "Authorization", Value: "Bearer " + s.token}
	for _, way := range []string{"header", "query"} {
		stream := "guarded/private/" + way + t.Name()
		target := poll(stream, must(t, s.guarded.Create, stream, "", bearer).Next(), "")
		if way == "query" {
			target += "&token=" + s.token
		}
		replies := make(chan wire.Reply, members)
		for range members {
			member := newClient(t, s.cache)
			if way == "header" {
				member.token = s.token
			}
			go func() { replies <- member.get(t, target) }()
		}
		s.origin.await(target, members)
		must(t, s.guarded.Append, stream, "x", bearer)
		for range members {
			if r := <-replies; string(r.Body) != "x" {
				t.Errorf("by %s: %v", way, r)
			}
		}
	}
}

// targets are reads of all kinds of a closed stream.
func targets(stream string) []string {
	return []string{wire.Root + stream, page(stream, "-1", 5), poll(stream, "-1", ""), wire.Root + stream + "?offset=-1&live=sse"}
}
