// Package access is the hook that decides which client may do what. The HTTP
// handlers of nodes, edges and admin ports call a Policy before they read a
// request's body or act on it.
//
// The node that parses a name asks about it, once. For most names that is the node
// with the client's connection. When it forwards an append to a leader, the leader
// does not ask again, because it accepts calls from nodes of the cluster only. A
// subscription request is proxied with the client's headers, because the node that
// serves it parses the body, and asks about the streams named there.
//
// There is no question for CORS preflights, the greeting at "/", /healthz and
// /readyz: their clients send no credentials, and the responses reveal no stream.
//
// Two credentials are checked in addition: the cluster's admin secret for changes by
// the admin API, and the token of a wake for its acks, callback and release.
package access

import "net/http"

// Operation is what a client wants to do with a name.
type Operation string

// The operations, with the kind of name that each is about.
const (
	Read    Operation = "read"    // a stream, also as a fork's source or linked to a subscription
	ReadAll Operation = "readall" // a subscription's pattern: all streams that it matches, now and later
	Append  Operation = "append"  // a stream, also as the wake stream of a subscription
	Create  Operation = "create"  // a stream
	Delete  Operation = "delete"  // a stream
	Manage  Operation = "manage"  // a bucket: make, change or delete it; "*" is the list of all buckets

	// Subscribe is any request below __ds; its name is "bucket/__ds/...". The
	// Authorization header of acks, callbacks and releases is the token of a wake, and
	// webhook receivers read jwks.json without one.
	Subscribe Operation = "subscribe"

	// Scope asks which subscriptions a client may use; the answer is Grant.Subscriptions. Its name is
	// "bucket/__ds/subscriptions". It follows Subscribe for a request that lists or creates
	// subscriptions, and does not count as another request.
	Scope Operation = "scope"

	// Administer is any request to the admin port; its name is the URL's path.
	Administer Operation = "administer"
)

// Policy decides about requests. Methods may be called concurrently.
type Policy interface {
	// Allow decides whether the client that sent r may do op with name. Streams and
	// patterns are named "bucket/path". Allow decides by r's headers and query, because
	// nodes that proxy a request change its addresses. It does not read the body, keep r,
	// or wait: every request calls it. The errors are those of this package.
	//
	// The decision holds for the request. A read may be revoked while it runs (Grant.Watch).
	Allow(r *http.Request, op Operation, name string) (Grant, error)
}

// AllowAll allows everything.
type AllowAll struct{}

// Allow implements Policy.
func (AllowAll) Allow(*http.Request, Operation, string) (Grant, error) { return Grant{}, nil }
