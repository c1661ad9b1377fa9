package policy_test

import (
	"strings"
	"testing"

	"ursula/core/httpapi/access"
)

func TestARuleForOneSubjectNamesItsKindOfCredential(t *testing.T) {
	for who, want := range map[string]string{
		"subject = 'backend'":                                  `[[allow]]: the subject "backend" may be a token`,
		"subject = ['*', 'backend']":                           `[[allow]]: the subject "backend"`,
		"subject = 'backend'\ngroup = 'a'":                     `add credential = "token"`,
		"subject = 'backend'\ncredential = 'token'":            "",
		"subject = 'backend'\ncredential = ['token', 'jwt']":   "",
		"subject = 'backend'\nclaims = {tenant = 'operators'}": "",
		"group = 'a'":   "",
		"subject = '*'": "",
	} {
		if err := parse(t, "[[allow]]\nmay = 'administer'\n"+who).CheckKinds(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", who, err, want)
		}
	}
}

func TestTheSubjectVariableOfARuleForBothKindsIsTheTokens(t *testing.T) {
	r := parse(t, `
allow = [
  {subject = "*", may = "read", streams = ["users/{subject}/**", "lobby"], subscriptions = "{subject}:*"},
  {subject = "*", may = "read", bucket = "{subject}", streams = "**"},
  {credential = "jwt", may = "read", streams = "guests/{subject}"},
  {claims = {verified = true}, may = "read", streams = "verified/{subject}"},
]`)
	for _, c := range []struct {
		op       access.Operation
		name     string
		namesake bool // a namesake is allowed too
	}{
		{access.Read, "v1/users/ann/a", false}, {access.Read, "ann/a", false}, {access.Subscribe, "v1/__ds/subscriptions/ann:a", false},
		{access.Read, "v1/lobby", true}, {access.Read, "v1/guests/ann", true}, {access.Read, "v1/verified/ann", true},
	} {
		who := holder(t, `{"sub":"ann","verified":true}`)
		for _, who.Namesake = range []bool{false, true} {
			if err := r.Grants(who).Decide(c.op, c.name); (err == nil) != (c.namesake || !who.Namesake) {
				t.Errorf("%s %s, namesake %t: %v", c.op, c.name, who.Namesake, err)
			}
		}
	}
}
