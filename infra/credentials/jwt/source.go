package jwt

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/MicahParks/jwkset"

	"ursula/core/httpapi/access/claims"
)

const (
	fetchTimeout = 10 * time.Second // timeout for discovery, and for fetching the keys
	maxDocument  = 1 << 20          // bytes of the discovery document, and of the key set
)

// source fetches the keys of an issuer.
type source struct {
	issuer  string
	keysURL string // empty: found by discovery
	client  *http.Client
}

// fetchError says why a fetch failed. Clients are told only the reason, because the rest may name
// internal addresses.
type fetchError struct {
	reason  string
	address string // URL without user and query, which may be secret
	cause   error  // may be nil
}

func (e *fetchError) Error() string {
	if e.cause == nil {
		return fmt.Sprintf("%s: %s", e.address, e.reason)
	}
	return fmt.Sprintf("%s: %s: %v", e.address, e.reason, e.cause)
}

func failure(address string, cause error, format string, args ...any) *fetchError {
	if wrapped, ok := errors.AsType[*url.Error](cause); ok { // it repeats the whole address
		cause = wrapped.Err
	}
	e := &fetchError{reason: fmt.Sprintf(format, args...), cause: cause}
	if u, err := url.Parse(address); err == nil {
		e.address = (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String()
	}
	return e
}

// fetch returns the issuer's keys. A set without usable keys is no failure: the issuer may
// withdraw all of them.
func (s *source) fetch(ctx context.Context) (*published, *fetchError) {
	address, failed := s.locate(ctx)
	if failed != nil {
		return nil, failed
	}
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if failed := s.get(ctx, "the key set", address, &set); failed != nil {
		return nil, failed
	}
	if set.Keys == nil {
		return nil, failure(address, nil, "the key set has no member keys")
	}
	return parseKeys(set.Keys), nil
}

// locate returns the address of the keys.
func (s *source) locate(ctx context.Context) (string, *fetchError) {
	if s.keysURL != "" {
		return s.keysURL, nil
	}
	address := strings.TrimSuffix(s.issuer, "/") + "/.well-known/openid-configuration"
	var document struct {
		Issuer string `json:"issuer"`
		Keys   string `json:"jwks_uri"`
	}
	if failed := s.get(ctx, "the discovery document", address, &document); failed != nil {
		return "", failed
	}
	switch {
	case document.Issuer != s.issuer:
		return "", failure(address, nil, "the discovery document names the issuer %s, but auth-issuer is %s",
			claims.Quote(document.Issuer), claims.Quote(s.issuer))
	case document.Keys == "":
		return "", failure(address, nil, "the discovery document has no jwks_uri")
	}
	return document.Keys, nil
}

// get decodes the JSON document at an address. what names the document in errors.
func (s *source) get(ctx context.Context, what, address string, into any) *fetchError {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return failure(address, err, "%s has an invalid URL", what)
	}
	response, err := s.client.Do(request)
	if err != nil {
		return failure(address, err, "%s cannot be reached", what)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return failure(address, nil, "the request for %s got status %d", what, response.StatusCode)
	}
	if err := json.NewDecoder(io.LimitReader(response.Body, maxDocument)).Decode(into); err != nil {
		return failure(address, err, "%s is not the expected JSON of at most %d bytes", what, maxDocument)
	}
	return nil
}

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
	Type      jwkset.Kty `json:"kty"`
	Use       string     `json:"use,omitempty"`
	Algorithm string     `json:"alg,omitempty"`
	Curve     jwkset.Crv `json:"crv,omitempty"`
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
	// Some issuers shuffle their keys.
	slices.SortStableFunc(p.keys, func(a, b key) int { return cmp.Compare(a.ID, b.ID) })
	return p
}

func parseKey(text []byte) (k key, err error) {
	if err := json.Unmarshal(text, &k.members); err != nil {
		return k, err
	}
	if k.Use != "" && k.Use != string(jwkset.UseSig) || k.Curve == jwkset.CrvX25519 {
		return k, errNotForSignatures
	}
	material := jwkset.JWKMarshal{KTY: k.Type, CRV: k.Curve, X: k.X, Y: k.Y, N: k.N, E: k.E}
	parsed, err := jwkset.NewJWKFromMarshal(material, jwkset.JWKReadOptions{})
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
