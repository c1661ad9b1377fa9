package policy

import (
	"testing"

	"ursula/core/httpapi/access"
)

func TestWhoMayConfigureTheBuiltInBucket(t *testing.T) {
	rule := func(bucket, streams, may string) string {
		return "[[allow]]\nsubject = '*'\nbucket = '" + bucket + "'\nstreams = ['" + streams + "']\nmay = [" + may + "]\n"
	}
	provisioner := rule("*", "**", "'manage'")
	for text, want := range map[string]bool{
		rule("v1", "**", "'manage'"):                         true,
		rule("*", "**", "'manage', 'read', 'delete'"):        true,
		provisioner + rule("v1", "**", "'read', 'delete'"):   true,
		provisioner + rule("v1", "a/**", "'read', 'delete'"): false,
		provisioner:                         false,
		rule("*", "**", "'manage', 'read'"): false,
		rule("*", "**", "'read', 'delete'"): false,
		rule("v1", "a/**", "'manage'"):      false,
		rule("{subject}", "**", "'manage'"): false,
	} {
		rules, err := Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if err := rules.Grants(&Principal{Subject: "v1"}).Decide(access.Manage, DefaultBucket); (err == nil) != want {
			t.Errorf("%s%v, want allowed: %v", text, err, want)
		}
	}
}
