package policy_test

import (
	"strings"
	"testing"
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

func TestARuleWithTheSubjectVariableNamesItsKindOfCredential(t *testing.T) {
	for grant, want := range map[string]string{
		"streams = ['lobby', 'users/{subject}/**']":         `{subject} in "users/{subject}" may be a token`,
		"bucket = '{subject}'\nstreams = '**'":              `{subject} in "{subject}"`,
		"streams = 'a'\nsubscriptions = '{subject}:*'":      `{subject} in "{subject}:*"`,
		"streams = 'a'\nbucket-subscriptions = '{subject}'": `{subject} in "{subject}"`,
		"streams = ['lobby', 'tenants/{claims.tenant}/**']": "",
	} {
		for who, isAmbiguous := range map[string]bool{
			"subject = '*'": true, "group = 'a'": true,
			"credential = 'jwt'": false, "credential = ['token', 'jwt']": false, "claims = {verified = true}": false,
		} {
			err := parse(t, "[[allow]]\nmay = 'read'\n"+who+"\n"+grant).CheckKinds()
			if (err != nil) != (isAmbiguous && want != "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s, %s: %v", who, grant, err)
			}
		}
	}
}
