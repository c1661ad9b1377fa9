package policy

import (
	"time"

	"ursula/core/httpapi/access/claims"
)

// Principal is who sent a request, as its credential says.
type Principal struct {
	Kind    Kind
	Subject string
	Groups  []string
	Claims  claims.Set // of a token from an issuer
	Until   time.Time  // the credential expires then; zero: never

	// Only is set for a signed URL, which may do this and nothing else, whatever the
	// rules say.
	Only *Only
}
