package policy

import (
	"fmt"
	"slices"
	"strings"

	"ursula/core/base/textfile"
)

// CheckKinds returns an error if the rules do not suit a server that accepts both the tokens of a
// file and those of an identity provider.
//
// The two choose their subjects independently, and the provider's users often choose their own. So
// a rule that depends on the subject must say which kind of credential it is for. The token file
// cannot decide that, or revoking a token would pass its rights to the user of the same name.
func (r *Rules) CheckKinds() error {
	const advice = `may be a token of auth-tokens or a user of auth-issuer: add credential = "token" or credential = "jwt"`
	var mistakes problems
	for _, rule := range r.allow {
		if !rule.who.selectsBothKinds() {
			continue
		}
		if name := rule.who.Subject; name != "" && name != Everyone {
			mistakes.add(fmt.Errorf("[[allow]]: the subject %q %s", name, advice))
		} else if pattern := rule.patternWithSubject(); pattern != "" {
			mistakes.add(fmt.Errorf("[[allow]]: %s in %q %s", subject, pattern, advice))
		}
	}
	return textfile.AbbreviateError(mistakes.err())
}

// selectsBothKinds reports whether w can match both a token of the file and a JWT.
func (w *Who) selectsBothKinds() bool { return w.Credential == "" && len(w.Claims) == 0 }

// patternWithSubject returns a pattern of the rule that has the variable {subject}, or "".
func (r *allowRule) patternWithSubject() string {
	for _, granted := range r.streams {
		if slices.Contains(segments(granted.name), subject) {
			return strings.TrimPrefix(granted.name, DefaultBucket+"/")
		}
	}
	for _, granted := range r.subscriptions {
		if granted.bucket == subject {
			return granted.bucket
		}
		if variable, _ := cutVariable(granted.ids); variable == subject {
			return granted.ids
		}
	}
	return ""
}
