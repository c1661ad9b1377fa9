package jwt

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/MicahParks/jwkset"

	"ursula/core/httpapi/access/claims"
)

// published is one version of an issuer's key set. It does not change. Nil is a set that was never
// fetched.
type published struct {
	keys    []key
	skipped []skipped
}

// members are those of a JSON Web Key that a signature depends on. Certificates and their
// thumbprints (x5c, x5t, x5u) are not read: the key is trusted because of where it was fetched,
// and providers get them wrong.
type members struct {
	ID        string     `json:"kid,omitempty"`
	Type      jwkset.KTY `json:"kty"`
	Use       string     `json:"use,omitempty"`
	Algorithm string     `json:"alg,omitempty"`
	Curve     jwkset.CRV `json:"crv,omitempty"`
	X         string     `json:"x,omitempty"`
	Y         string     `json:"y,omitempty"`
	N         string     `json:"n,omitempty"`
	E         string     `json:"e,omitempty"`
}

// key is a public key that verifies signatures.
type key struct {
	members
	public any
}

// skipped is a key of the set that cannot verify signatures.
type skipped struct {
	id  string
	why error
}

var errNotForSignatures = errors.New("it is not for signatures")

// parseKeys reads each key by itself, so that an odd one does not affect the others.
func parseKeys(texts []json.RawMessage) *published {
	p := &published{}
	for _, text := range texts {
		if k, err := parseKey(text); err != nil {
			p.skipped = append(p.skipped, skipped{k.ID, err})
		} else {
			p.keys = append(p.keys, k)
		}
	}
	slices.SortStableFunc(p.keys, func(a, b key) int { return cmp.Compare(a.ID, b.ID) }) // some issuers shuffle them
	return p
}

func parseKey(text []byte) (k key, err error) {
	if err := json.Unmarshal(text, &k.members); err != nil {
		return k, err
	}
	if k.Use != "" && k.Use != string(jwkset.UseSig) || k.Curve == jwkset.CrvX25519 {
		return k, errNotForSignatures
	}
	parsed, err := jwkset.NewJWKFromMarshal(jwkset.JWKMarshal{KTY: k.Type, CRV: k.Curve, X: k.X, Y: k.Y, N: k.N, E: k.E},
		jwkset.JWKMarshalOptions{}, jwkset.JWKValidateOptions{})
	k.public = parsed.Key()
	return k, err
}

func (p *published) size() int {
	if p == nil {
		return 0
	}
	return len(p.keys)
}

func (p *published) same(other *published) bool {
	if p == nil || other == nil {
		return p == other
	}
	return slices.EqualFunc(p.keys, other.keys, func(a, b key) bool { return a.members == b.members }) && len(p.skipped) == len(other.skipped)
}

func (p *published) ids() (ids []string) {
	for i := range p.size() {
		ids = append(ids, p.keys[i].ID)
	}
	return ids
}

// find matches ids exactly. A token without an id may be of any key.
func (p *published) find(id, algorithm string) (keys []any) {
	for i := range p.size() {
		if k := &p.keys[i]; (id == "" || id == k.ID) && (k.Algorithm == "" || k.Algorithm == algorithm) {
			keys = append(keys, k.public)
		}
	}
	return keys
}

// refusal says why find has no key for a token.
func (p *published) refusal(id, algorithm string) error {
	if i := slices.IndexFunc(p.skipped, func(s skipped) bool { return s.id == id }); i >= 0 {
		return fmt.Errorf("the issuer's key %s cannot be used: %s", claims.Quote(id), claims.Quote(p.skipped[i].why.Error()))
	}
	return fmt.Errorf("the token's key %s with the algorithm %s is not one of the issuer's", claims.Quote(id), algorithm)
}
