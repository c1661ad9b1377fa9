package policy_test

import (
	"testing"

	"ursula/core/httpapi/access/policy"
)

// A rule that loses a condition grants more. go-toml 2.4.3 keeps only the last spelling.
func TestClaimsInTwoSpellingsBothApply(t *testing.T) {
	file, _, err := policy.DecodeLists[struct{ Allow []policy.Allow }]([]byte(`
[[allow]]
claims = {tenant = "a"}
Claims = {role = "reader"}
may = ["read"]
streams = ["**"]
`), policy.Lists{})
	if err != nil {
		t.Fatal(err)
	}
	if claims := file.Allow[0].Claims; len(claims) != 2 {
		t.Errorf("the rule requires only %v", claims)
	}
}
