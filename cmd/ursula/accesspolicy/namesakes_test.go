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
	rules := writeFile(t, `allow = [{subject = "*", may = "read", streams = "users/{subject}"}]`)
	p := open(t, i.settings("--auth-tokens", writeFile(t, string(entry)), "--policy", rules))
	namesake := i.token(key, object{"sub": "backend"})
	check := func() {
		t.Helper()
		must(t, allow(p, backend, access.Read, "v1/users/backend"))
		must(t, allow(p, i.token(key, nil), access.Read, "v1/users/ann"))
		if allow(p, namesake, access.Read, "v1/users/backend") == nil {
			t.Error("the user reads the stream of the token")
		}
	}
	check()

	must(t, os.WriteFile(rules, []byte(`allow = [{subject = "backend", may = "read", streams = "**"}]`), 0o600))
	p.Poll()
	check()
	if got := p.Unusable(); !slices.Equal(got, []string{"policy"}) {
		t.Errorf("after a reload of a rule for both, the unusable settings are %q", got)
	}
}
