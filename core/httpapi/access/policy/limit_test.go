package policy_test

import (
	"strings"
	"testing"

	"ursula/core/httpapi/access/policy"
)

func TestLimitsWithoutEffectAreReported(t *testing.T) {
	for keys, want := range map[string]string{
		"subject = '*'\nbucket = '*'":               "",
		"subject = '*'\nbucket = '{claims.tenant}'": "",
		"subject = '*'\nbucket = 'team-*'":          `bucket "team-*" matches nothing`,
		"public = true\nbucket = '{subject}'":       `bucket "{subject}" matches nothing`,
		"subject = '*'\nburst = 5":                  "burst has no effect",
	} {
		rules, err := policy.Parse([]byte("[[limit]]\nconcurrent = 1\n" + keys))
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(rules.Warnings(), "\n"); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%q: warnings %q, want %q", keys, got, want)
		}
	}
}
