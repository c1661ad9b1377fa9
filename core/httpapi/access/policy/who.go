package policy

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"ursula/core/httpapi/access/claims"
)

// Kind is a kind of credential.
type Kind string

// The kinds of credentials. The values are those that a rule may give for the key "credential".
const (
	JWT       Kind = "jwt"   // a token of the identity provider
	FileToken Kind = "token" // a token of the token file
	SignedURL Kind = "url"
)

// PrincipalKey is the unique key of a principal. It includes the kind of credential, because a
// subject name is unique only within one kind. For example, a JWT for "backend" and a token-file
// entry for "backend" are different principals.
type PrincipalKey struct {
	Kind    Kind
	Subject string
}

// Key returns the unique key of p. If p is nil, which stands for a client without a credential, it
// returns the zero value.
func (p *Principal) Key() PrincipalKey {
	if p == nil {
		return PrincipalKey{}
	}
	return PrincipalKey{p.Kind, p.Subject}
}

// Who selects principals. All fields that are set must match.
type Who struct {
	Credential Kind           `toml:"credential"`
	Subject    string         `toml:"subject"` // the value Everyone matches any subject
	Group      string         `toml:"group"`
	Claims     map[string]any `toml:"claims"` // Who.check converts all values to strings
}

// Everyone is the value of Who.Subject that matches every subject.
const Everyone = "*"

func (w *Who) isEmpty() bool {
	return w.Credential == "" && w.Subject == "" && w.Group == "" && len(w.Claims) == 0
}

func (w *Who) matches(p *Principal) bool {
	if w.Credential != "" && w.Credential != p.Kind {
		return false
	}
	if w.Subject != "" && w.Subject != Everyone && w.Subject != p.Subject {
		return false
	}
	if w.Group != "" && !slices.Contains(p.Groups, w.Group) {
		return false
	}
	for claim, value := range w.Claims {
		if text, ok := value.(string); !ok || !p.Claims.Has(claim, text) {
			return false
		}
	}
	return true
}

// check validates w. It also converts the values in w.Claims to strings, the form in which they are
// compared with a token's claims.
func (w *Who) check() error {
	switch {
	case !slices.Contains([]Kind{"", JWT, FileToken, SignedURL}, w.Credential):
		return fmt.Errorf("credential: %q is none of jwt, token, url", w.Credential)
	case len(w.Claims) > 0 && w.Credential != "" && w.Credential != JWT:
		return fmt.Errorf("claims: the credential %q has none; only jwt has", w.Credential)
	case w.Group != "" && w.Credential == SignedURL:
		return errors.New("group: a signed URL has no groups")
	}
	texts := make(map[string]any)
	err := flatten(texts, "", w.Claims)
	w.Claims = texts
	return err
}

// flatten converts each value in a TOML table to a string, and stores it in texts under prefix plus
// the value's key. A value in a nested table gets a key with dots, such as "a.b".
func flatten(texts map[string]any, prefix string, table map[string]any) error {
	for _, key := range slices.Sorted(maps.Keys(table)) {
		name := prefix + key
		if texts[name] != nil {
			return fmt.Errorf("claims: %q is given twice", name)
		}
		switch value := table[key].(type) {
		case string:
			texts[name] = value
		case int64:
			texts[name] = strconv.FormatInt(value, 10)
		case bool:
			texts[name] = strconv.FormatBool(value)
		case map[string]any:
			if len(value) == 0 { // an empty table sets no condition, so everyone would match
				return fmt.Errorf("claims: %q has no value", name)
			}
			if err := flatten(texts, name+".", value); err != nil {
				return err
			}
		default: // a float has already lost digits, and a list could mean "all of" or "one of"
			return fmt.Errorf("claims: %q must be a string, an integer or a boolean; put other numbers in quotes, and write one rule for each alternative", name)
		}
	}
	return nil
}

// Principal is the sender of a request, as identified by its credential.
type Principal struct {
	Kind    Kind
	Subject string
	Groups  []string
	Claims  claims.Set // the claims of an identity provider's JWT
	Until   time.Time  // the credential expires then; zero: never

	// Scope is nil unless the credential is a signed URL. For a signed URL, this field holds all
	// permissions of the principal: the policy file's rules grant no others.
	Scope *SignedScope
}
