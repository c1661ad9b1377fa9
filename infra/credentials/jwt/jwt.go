// Package jwt checks the tokens (JWTs) of an OpenID Connect issuer.
//
// It fetches the issuer's keys periodically, and when no known key has signed a token. Each key set
// replaces the previous one, so a withdrawn key is invalid after the next fetch. While the issuer
// is unreachable the known keys stay valid, so existing tokens keep working. RSA, ECDSA and EdDSA
// signatures are supported; unsigned and HMAC tokens are ignored.
package jwt

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"

	"ursula/core/httpapi/access/claims"
	"ursula/core/httpapi/access/policy"
)

// AnyAudience disables the audience check.
const AnyAudience = "*"

// DefaultRefresh is the time between two fetches of the keys.
const DefaultRefresh = time.Minute

var errSignature = errors.New("the token has no valid signature")

// Options say which tokens are accepted, and what their claims mean.
type Options struct {
	Issuer  string        // the issuer's URL, which is also the claim "iss"
	KeysURL string        // URL of the JSON Web Key Set; empty: found by discovery
	Refresh time.Duration // time between fetches of the keys; 0: DefaultRefresh
	Leeway  time.Duration // how much the clocks of issuer and server may differ

	Audiences     []string // a token must name one of them; AnyAudience: not checked
	AudienceClaim string   // name of the claim with the audience; empty: "aud"
	Subject       string   // name of the claim with the subject
	Groups        string   // name of the claim with the groups

	// Changed is called after each change of the keys, whatever caused the fetch, and before a
	// request that waits for the fetch continues. Principals that Verify returned earlier may
	// then be invalid. It may be nil.
	Changed func()

	Log *slog.Logger // logs the keys, and failures to fetch them
}

// Issuer checks tokens. It may be used concurrently.
type Issuer struct {
	options Options
	keys    *keySet

	directory Directory  // nil: the keys are not persisted
	saved     *published // the keys that were last saved or loaded
}

// New returns an Issuer without keys. Watch fetches them.
func New(o Options) *Issuer {
	o.Refresh, o.AudienceClaim = cmp.Or(o.Refresh, DefaultRefresh), cmp.Or(o.AudienceClaim, "aud")
	return &Issuer{options: o, keys: newKeySet(&o)}
}

// Verify returns the principal of a token that is valid at now, or nil if no issuer has signed
// it. All errors are for the client. Those that wrap access.ErrUnverifiable or an
// *access.Throttled ask it to try again: the token's key is unknown, and the issuer did not answer
// or was asked too often.
//
// The first request with a new key waits for the issuer, at most 2 seconds. Requests with a known
// key never wait.
func (i *Issuer) Verify(token string, now time.Time) (*policy.Principal, error) {
	signed, err := jose.ParseSignedCompact(token, algorithms())
	if err != nil {
		return nil, nil
	}
	payload, err := i.verifiedPayload(signed)
	if err != nil {
		return nil, err
	}
	return i.principal(payload, now)
}

func algorithms() []jose.SignatureAlgorithm {
	return []jose.SignatureAlgorithm{
		jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512,
		jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
	}
}

// verifiedPayload checks a token's signature. It fetches the keys if no known one has signed the
// token.
func (i *Issuer) verifiedPayload(signed *jose.JSONWebSignature) ([]byte, error) {
	header, known := signed.Signatures[0].Header, i.keys.current.Load()
	keys := known.find(header.KeyID, header.Algorithm)
	if payload, err := verifyWith(signed, keys); err == nil {
		return payload, nil
	}
	if known.size() > 0 { // without keys, the setting is more likely wrong than the token
		// Another issuer's token is no reason to fetch keys. Unverified claims only choose the
		// refusal.
		unverified, _ := claims.Parse(signed.UnsafePayloadWithoutVerification())
		if err := i.checkIssuer(unverified); err != nil && len(keys) > 0 {
			return nil, errSignature
		} else if err != nil {
			return nil, err
		}
	}
	if len(keys) > 0 {
		return verifyWith(signed, i.keys.refetchChanged(known).find(header.KeyID, header.Algorithm))
	}
	keys, err := i.keys.fetchUnknown(header.KeyID, header.Algorithm)
	if err != nil {
		return nil, err
	}
	return verifyWith(signed, keys)
}

// verifyWith returns the payload of a token that one of the keys has signed.
func verifyWith(signed *jose.JSONWebSignature, keys []any) ([]byte, error) {
	for _, key := range keys {
		if payload, err := signed.Verify(key); err == nil {
			return payload, nil
		}
	}
	return nil, errSignature
}

// principal checks the claims of a token whose signature is valid.
func (i *Issuer) principal(payload []byte, now time.Time) (*policy.Principal, error) {
	all, err := claims.Parse(payload)
	if err != nil {
		return nil, fmt.Errorf("the token %w", err)
	}
	if err := cmp.Or(i.checkIssuer(all), i.checkAudience(all)); err != nil {
		return nil, err
	}
	until, err := all.Until(now, i.options.Leeway, "nbf", "iat")
	if err != nil {
		return nil, fmt.Errorf("the token %w", err)
	}
	subjects := all.Texts(i.options.Subject)
	if len(subjects) != 1 {
		return nil, fmt.Errorf("the token needs one subject: its claim %s has %d values", claims.Quote(i.options.Subject), len(subjects))
	}
	if subjects[0] == "" {
		return nil, fmt.Errorf("the token needs one subject: its claim %s is empty", claims.Quote(i.options.Subject))
	}
	return &policy.Principal{Kind: policy.JWT, Subject: subjects[0], Groups: all.Members(i.options.Groups), Claims: all, Until: until}, nil
}

func (i *Issuer) checkIssuer(all claims.Set) error {
	if issuer, _ := all["iss"].(string); issuer == i.options.Issuer {
		return nil
	}
	return fmt.Errorf("the token is of another issuer: iss is %s, and the server expects %s",
		claims.Quote(all.Texts("iss")...), claims.Quote(i.options.Issuer))
}

func (i *Issuer) checkAudience(all claims.Set) error {
	found := all.Texts(i.options.AudienceClaim)
	for _, accepted := range i.options.Audiences {
		if accepted == AnyAudience || slices.Contains(found, accepted) {
			return nil
		}
	}
	return fmt.Errorf("the token is for another audience: %s is %s, and the server accepts %s",
		i.options.AudienceClaim, claims.Quote(found...), claims.Quote(i.options.Audiences...))
}

// Problem says why no token can be verified, or is nil if the issuer's keys are known. Its text
// may be shown to clients.
func (i *Issuer) Problem() error { return i.keys.problem() }
