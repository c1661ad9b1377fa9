// Package signedurl creates and verifies the tokens of signed URLs: JWTs, signed by HMAC with a
// secret that the servers share with an application's backend. A token permits some operations on
// one stream, or on all with a prefix, until it expires, whatever the policy file says.
//
// The claims are "may" (the operations), "exp", "sub" (used for logs and limits), and the name of
// the stream. That name is in "stream" for the built-in bucket, and in "bucket" and "path" for any
// other. A token for a prefix has "prefix" instead of "stream" or "path". Any JWT library can
// create such tokens.
//
// It is deliberate that a token for another bucket uses "path" and not "stream". A verifier that
// ignored the claim "bucket" would otherwise grant access to the stream with that path in the
// built-in bucket.
package signedurl

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"ursula/core/httpapi/access/claims"
	"ursula/core/httpapi/access/policy"
)

// Refusals of a token.
var (
	errSignature = errors.New("the signed URL has no valid signature: no secret of this server has signed it")
	errClaims    = errors.New(`the signed URL needs the claims "stream" (or "bucket" and "path", or "prefix"), "may" (a list of read, append, create, delete) and "exp"`)
	errAmbiguous = errors.New(`the signed URL has both "bucket" and "stream": name a stream in a bucket with "bucket" and "path"`)
	errPrefix    = errors.New(`the claim "prefix" of the signed URL is the beginning of paths, such as "inbox/alice/", without "*" or a leading slash, in place of "stream" or "path"`)
	errBucket    = errors.New(`the claim "bucket" of the signed URL is not the name of a bucket; name a stream below /v1/stream/ with "stream"`)
)

// Permission is the content of a token. It names its streams in one of three ways:
//   - Stream names one stream in the built-in bucket;
//   - Bucket and Path name one stream in another bucket;
//   - Prefix, with or without Bucket, names all streams whose paths begin with its segments: "a/1"
//     is that stream and those below it, and "a/1/" only those below.
//
// Paths are not percent-encoded.
type Permission struct {
	Stream  string   `json:"stream,omitempty"` // path below /v1/stream/
	Bucket  string   `json:"bucket,omitempty"`
	Path    string   `json:"path,omitempty"`   // the whole path below /{bucket}/
	Prefix  string   `json:"prefix,omitempty"` // first segments of paths
	May     []string `json:"may"`              // read, append, create, delete
	Subject string   `json:"sub,omitempty"`

	Expiry    *jwt.NumericDate `json:"exp"`
	NotBefore *jwt.NumericDate `json:"nbf,omitempty"`
}

// check returns an error unless p has all required claims and names exactly one stream or prefix.
func (p *Permission) check() error {
	known := []string{"read", "append", "create", "delete"}
	unknown := func(word string) bool { return !slices.Contains(known, word) }
	switch {
	case p.Prefix != "" && (p.Stream != "" || p.Path != "" || p.Prefix[0] == '/' || strings.Contains(p.Prefix, "*")):
		return errPrefix
	case p.Prefix == "" && p.Stream == "" && (p.Bucket == "" || p.Path == ""):
		return fmt.Errorf("%w; it names no stream", errClaims)
	case len(p.May) == 0, slices.ContainsFunc(p.May, unknown):
		return fmt.Errorf("%w; may is %s", errClaims, claims.Quote(p.May...))
	case p.Expiry == nil:
		return fmt.Errorf("%w; exp is missing", errClaims)
	case p.Stream != "" && p.Bucket != "" && p.Bucket != policy.DefaultBucket:
		return errAmbiguous
	case p.Stream == "" && (p.Bucket == policy.DefaultBucket || strings.ContainsAny(p.Bucket, "/*")):
		// Backends put a tenant's name into the claim "bucket". A name such as "v1", or one with
		// "/" or "*", must not give that tenant access to streams of other buckets.
		return errBucket
	}
	return nil
}

// principal returns the principal for a client that presents a token with this permission. Call it
// only after p.check has succeeded.
func (p *Permission) principal() *policy.Principal {
	scope, name := &policy.SignedScope{Stream: p.Stream, May: p.May}, p.Stream
	switch {
	case p.Prefix != "":
		scope.Bucket, scope.Stream, scope.Prefix = p.Bucket, p.Prefix, true
		name = "/" + cmp.Or(p.Bucket, policy.DefaultBucket) + "/" + p.Prefix + "*"
	case p.Stream == "":
		scope.Bucket, scope.Stream, name = p.Bucket, p.Path, "/"+p.Bucket+"/"+p.Path
	}
	return &policy.Principal{Kind: policy.SignedURL, Subject: cmp.Or(p.Subject, "url:"+name), Until: p.Expiry.Time(), Scope: scope}
}

// Sign returns a token that is valid until the given time, truncated to seconds.
func (k Keys) Sign(p Permission, expiry time.Time) (string, error) {
	p.Expiry = jwt.NewNumericDate(expiry)
	if err := p.check(); err != nil {
		return "", err
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: k[0]}, (&jose.SignerOptions{}).WithType("JWT"))
	if err != nil {
		return "", fmt.Errorf("sign a URL: %w", err)
	}
	return jwt.Signed(signer).Claims(p).Serialize()
}

// Verify checks the token of a signed URL at the given time, and returns the token's principal. It
// returns nil and no error if the token is not a JWT signed with HS256, because that is another
// kind of credential. The text of an error is meant for the client.
func (k Keys) Verify(token string, now time.Time) (*policy.Principal, error) {
	parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.HS256})
	if err != nil {
		return nil, nil
	}
	signer := slices.IndexFunc(k, func(secret []byte) bool { return parsed.Claims(secret) == nil })
	if signer < 0 {
		return nil, signatureError(parsed)
	}
	var all claims.Set
	if parsed.Claims(k[signer], &all) != nil {
		return nil, fmt.Errorf("the signed URL %w", claims.ErrPayload)
	}
	p, err := permission(all, now)
	if err != nil {
		return nil, err
	}
	return p.principal(), nil
}

// permission converts the claims of a token into a Permission. It fails if a required claim is
// missing, or if the token is not valid at the given time. A claim that holds a name may also be a
// JSON number, because application backends often have numeric ids.
func permission(all claims.Set, now time.Time) (*Permission, error) {
	var p Permission
	for _, claim := range []struct {
		name string
		into *string
	}{{"stream", &p.Stream}, {"bucket", &p.Bucket}, {"path", &p.Path}, {"prefix", &p.Prefix}, {"sub", &p.Subject}} {
		if claim.name == "prefix" && (p.Stream != "" || p.Path != "") {
			// A token that names a stream grants only that stream, as in releases that did not know
			// "prefix".
			continue
		}
		text, ok := all.Text(claim.name)
		_, isList := all[claim.name].([]any)
		_, isBool := all[claim.name].(bool)
		if isList || isBool || !ok && all[claim.name] != nil {
			return nil, fmt.Errorf("%w; %s is neither a string nor a number", errClaims, claim.name)
		}
		*claim.into = text
	}
	restrictions := []string{"bucket", "nbf"}
	if p.Prefix != "" {
		restrictions = append(restrictions, "stream", "path")
	}
	// An unset variable in a backend must not remove a restriction.
	for _, name := range restrictions {
		if value, present := all[name]; present && (value == nil || value == "") {
			return nil, fmt.Errorf("%w; %s is empty: fill it in, or omit it", errClaims, name)
		}
	}
	p.May = all.Texts("may")
	if list, _ := all["may"].([]any); len(list) != len(p.May) {
		return nil, fmt.Errorf("%w; may is not a list of strings", errClaims)
	}
	if all["exp"] != nil {
		until, err := all.Until(now, 0, "nbf")
		if err != nil {
			return nil, fmt.Errorf("the signed URL %w", err)
		}
		p.Expiry = jwt.NewNumericDate(until)
	}
	return &p, p.check()
}

// signatureError returns the error for a token that none of the secrets has signed. Some identity
// providers also sign with HS256. A token that seems to come from one gets a different message,
// because an error about signed URLs would confuse its user.
func signatureError(token *jwt.JSONWebToken) error {
	var unverified claims.Set
	if token.UnsafeClaimsWithoutVerification(&unverified) == nil && unverified["iss"] != nil && unverified["may"] == nil {
		return errors.New("the token is signed with HS256, which is for signed URLs only: an issuer must sign with RSA, ECDSA or EdDSA")
	}
	return errSignature
}
