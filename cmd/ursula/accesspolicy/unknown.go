package accesspolicy

import (
	"fmt"
	"strings"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi/access/claims"
	"ursula/core/httpapi/access/guard"
	"ursula/core/httpapi/access/policy"
)

// unknown returns the last authenticator. It refuses every token, and says what was sent and what
// the server accepts.
func unknown(c *config.Access) guard.Authenticator {
	var kinds []string
	var needs string // the settings with which the server would accept other JWTs
	if c.Tokens != "" {
		kinds = append(kinds, "the tokens in its token file")
	}
	if c.URLKey != "" {
		kinds = append(kinds, "signed URLs (HS256)")
	} else {
		needs += "; signed URLs need --url-key"
	}
	if c.Auth == config.AuthJWT {
		kinds = append(kinds, "JWTs of "+claims.Quote(c.Issuer)+" (RSA, ECDSA or EdDSA)")
	} else {
		needs += "; the JWTs of an issuer need --auth jwt"
	}
	accepted := strings.Join(kinds, ", and ")
	return func(token string, _ time.Time) (*policy.Principal, error) {
		if form := claims.Form(token); form != "" {
			return nil, fmt.Errorf("the token is not known: it is %s; the server accepts %s%s", form, accepted, needs)
		}
		return nil, fmt.Errorf("the token is not known: the server accepts %s", accepted)
	}
}
