package access

import "time"

// Grant is a Policy's permission for one request. The zero value is the permission for a
// request that needs no credential.
type Grant struct {
	Until   time.Time // the credential expires then, and a live read ends; zero: never
	Private bool      // the response depends on a credential: shared caches must not keep it
	Signed  bool      // the credential is the token of a signed URL, which opens one stream only
	Done    func()    // releases the request's share of a concurrency limit; nil: there is none

	// Subscriptions are the ids that the client may use, and prefixes of ids followed by "*". Nil is every id.
	// They must not be modified, and are valid for the operation Scope only.
	Subscriptions []string

	// Watch follows the permission of a read that may take long; nil: it cannot be revoked. From a few
	// seconds after a revocation, the policy calls revoked about once a second until stop is called.
	// The calls do not overlap, must not block, and are over when stop returns. The expiry at Until
	// counts as a revocation for a live read only.
	Watch func(live bool, revoked func()) (stop func())
}

// End calls Done. The caller of Allow calls End exactly once: when the response has ended,
// or at once for the further streams that a request names.
func (g Grant) End() {
	if g.Done != nil {
		g.Done()
	}
}
