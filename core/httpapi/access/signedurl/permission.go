package signedurl

import (
	"errors"
	"fmt"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"

	"ursula/core/httpapi/access/claims"
)

// permission returns what the claims of a token permit, if they are complete and valid at now.
// A number is accepted where a name is expected, because backends often have numeric ids.
func permission(all claims.Set, now time.Time) (*Permission, error) {
	var p Permission
	for _, claim := range []struct {
		name string
		into *string
	}{{"stream", &p.Stream}, {"bucket", &p.Bucket}, {"path", &p.Path}, {"sub", &p.Subject}} {
		text, ok := all.Text(claim.name)
		_, isList := all[claim.name].([]any)
		_, isBool := all[claim.name].(bool)
		if isList || isBool || !ok && all[claim.name] != nil {
			return nil, fmt.Errorf("%w; %s is neither a string nor a number", errClaims, claim.name)
		}
		*claim.into = text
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

// signatureError is the refusal of a token that no secret has signed. Some identity providers sign
// with HS256 too, and their users have never heard of signed URLs.
func signatureError(token *jwt.JSONWebToken) error {
	var unverified claims.Set
	if token.UnsafeClaimsWithoutVerification(&unverified) == nil && unverified["iss"] != nil && unverified["may"] == nil {
		return errors.New("the token is signed with HS256, which is for signed URLs only: an issuer must sign with RSA, ECDSA or EdDSA")
	}
	return errSignature
}
