package accesspolicy_test

import (
	"os"
	"slices"
	"testing"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/access/tokenfile"
)

func TestAUserOfTheIssuerDoesNotGetTheRightsOfAToken(t *testing.T) {
	i, key := newIssuer(t), newKey(t, "a")
	i.publish(key)
	backend, hash := tokenfile.New()
	entry, err := tokenfile.Entry{Subject: "backend", SHA256: hash}.TOML()
	must(t, err)
	rules := writeFile(t, `allow = [
  {credential = "token", may = "read", streams = "services/{subject}"},
  {credential = "jwt", may = "read", streams = "users/{subject}"},
]`)
	tokens := writeFile(t, string(entry))
	p := open(t, i.settings("--auth-tokens", tokens, "--policy", rules))
	must(t, allow(p, backend, access.Read, "v1/services/backend"))
	namesake := i.token(key, object{"sub": "backend"})
	check := func() {
		t.Helper()
		must(t, allow(p, namesake, access.Read, "v1/users/backend"))
		if allow(p, namesake, access.Read, "v1/services/backend") == nil {
			t.Error("the user reads the stream of the token")
		}
	}
	check()

	must(t, os.WriteFile(tokens, []byte("# The last token is revoked.\n"), 0o600))
	p.Poll()
	if allow(p, backend, access.Read, "v1/services/backend") == nil {
		t.Error("the token is not revoked")
	}
	check()

	for _, ambiguous := range []string{
		`allow = [{subject = "backend", may = "read", streams = "**"}]`,
		`allow = [{subject = "*", may = "read", streams = ["users/{subject}", "services/{subject}"]}]`,
	} {
		must(t, os.WriteFile(rules, []byte(ambiguous), 0o600))
		p.Poll()
		check()
		if got := p.Unusable(); !slices.Equal(got, []string{"policy"}) {
			t.Errorf("after a reload of %s, the unusable settings are %q", ambiguous, got)
		}
	}
}
