package claims

import (
	"encoding/base64"
	"strings"
)

// Form says what kind of JWT a token is, for a refusal, or returns "" if it does not look like
// one. The result contains nothing of the token but its algorithm.
func Form(token string) string {
	if !strings.HasPrefix(token, "eyJ") { // {" in base64
		return ""
	}
	const damaged = "a damaged JWT"
	parts := strings.Split(token, ".")
	text, _ := base64.RawURLEncoding.DecodeString(parts[0])
	header, err := Parse(text)
	switch {
	case err != nil:
		return damaged
	case header["enc"] != nil:
		return "an encrypted JWT"
	case len(parts) != 3:
		return damaged
	}
	for _, part := range parts {
		if _, err := base64.RawURLEncoding.DecodeString(part); err != nil {
			return damaged
		}
	}
	return "a JWT with the algorithm " + Quote(header.Texts("alg")...)
}
