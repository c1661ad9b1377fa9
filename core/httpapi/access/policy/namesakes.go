package policy

import (
	"fmt"

	"ursula/core/base/textfile"
)

// The token file and an identity provider choose their subjects independently, and the provider's
// users often choose their own. A server that accepts both must not confuse two namesakes:
//   - A rule for one subject must say which kind of credential it is for (see Rules.CheckKinds).
//     That cannot depend on the token file, or revoking a token would pass its rule to the user.
//   - In a rule for both kinds, {subject} belongs to the token (see Principal.Namesake).

// selectsBothKinds reports whether w can match both a token of the file and a JWT.
func (w *Who) selectsBothKinds() bool { return w.Credential == "" && len(w.Claims) == 0 }

// seenBy returns the principal whose values replace the variables of a rule that selects w.
func (p *Principal) seenBy(w *Who) *Principal {
	if !p.Namesake || !w.selectsBothKinds() {
		return p
	}
	unnamed := *p
	unnamed.Subject = ""
	return &unnamed
}

// CheckKinds returns an error if the rules do not suit a server that accepts both the tokens of a
// file and those of an identity provider.
func (r *Rules) CheckKinds() error {
	var mistakes problems
	for _, rule := range r.allow {
		if name := rule.who.Subject; name != "" && name != Everyone && rule.who.selectsBothKinds() {
			mistakes.add(fmt.Errorf(`[[allow]]: the subject %q may be a token of auth-tokens or a user of auth-issuer: add credential = "token" or credential = "jwt"`, name))
		}
	}
	return textfile.AbbreviateError(mistakes.err())
}
