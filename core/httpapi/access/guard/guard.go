// Package guard is the access.Policy of a server with authentication. It authenticates a request,
// applies the rules of package policy, and enforces each client's limits.
//
// An authenticated client is cached until its credential expires or Reset is called. So a request
// with a known credential costs only a hash and two look-ups.
//
// Reset must be called after each change to the rules, or to the credentials that the
// authenticators accept. Reset authorizes the reads in progress again. It keeps each client's
// recorded usage of its limits.
package guard

import (
	"crypto/subtle"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/access/policy"
)

// An Authenticator verifies one kind of credential, and may be called concurrently. It returns:
//   - the principal, if the credential is valid at the given time;
//   - nil and no error, if the credential is of another kind;
//   - an error otherwise. The client sees its text, which must not contain the credential. The
//     response is 401, unless the error wraps an *access.Throttled or access.ErrUnverifiable.
type Authenticator func(credential string, now time.Time) (*policy.Principal, error)

// Options configure a Guard. All but IsPublic are required.
type Options struct {
	Authenticators []Authenticator // asked in this order
	Rules          func() *policy.Rules
	// AdminSecret returns the secret that grants access to the admin port, whatever the rules say;
	// "" means no secret.
	AdminSecret func() string
	// IsPublic reports whether reading the bucket's streams takes no credential; it must not wait.
	IsPublic func(bucket string) bool
	Now      func() time.Time
	Log      *slog.Logger // logs refused requests
}

// Guard implements access.Policy.
type Guard struct {
	options  Options
	state    atomic.Pointer[state]
	refusals refusals
	budgets  *budgets
	leases   *leases
	// reset serializes Reset, because policy files and keys are reloaded independently.
	reset sync.Mutex
}

// state holds everything that depends on the current access rules: the rules themselves, and the
// cache of authenticated clients with their permissions. Guard.Reset replaces it as a whole.
type state struct {
	generation uint64 // counts the calls of Reset
	rules      *policy.Rules
	public     *client // all clients without a credential
	known      *clients
	limits     limitRules
}

// New returns a Guard.
func New(o Options) *Guard {
	g := &Guard{options: o, refusals: newRefusals(o.Log), budgets: newBudgets()}
	g.leases = &leases{guard: g, all: make(map[*lease]struct{})}
	g.state.Store(new(state))
	g.Reset()
	return g
}

// Reset applies changed rules or credentials. It empties the cache of authenticated clients, and
// authorizes the reads in progress again. Clients keep their recorded usage of the limits that
// still exist.
func (g *Guard) Reset() {
	g.reset.Lock()
	defer g.reset.Unlock()
	old := g.state.Load()
	s := &state{generation: old.generation + 1, rules: g.options.Rules(), known: newClients()}
	s.limits = old.limits.inherit(s.rules.AllLimits())
	s.public = s.client(nil)
	g.state.Store(s)
	g.leases.reverifyAll()
	g.budgets.retain(s.limits, g.options.Now())
}

// Refused returns the number of requests that were refused.
func (g *Guard) Refused() int64 { return g.refusals.total.Load() }

// Allow implements access.Policy.
func (g *Guard) Allow(r *http.Request, op access.Operation, name string) (access.Grant, error) {
	s := g.state.Load()
	if g.isExempt(s, r, op, name) {
		return access.Grant{}, nil
	}
	var who *client
	grant, err := access.Grant{}, error(nil)
	read := permit{op: op, name: name, at: g.options.Now()}
	if op == access.Follow && g.followsAnonymously(s, r, name) {
		who = s.public
	} else if g.isPublic(s, op, name) || op == access.Subscribe && (isKeySet(r, name) || access.IsReport(r, name)) {
		who = g.publicReader(s, r, read.at)
	} else {
		if who, err = g.identify(s, r); err != nil {
			return access.Grant{}, g.refuse(r, "", op, name, err)
		}
		grant = who.grant()
		read.credential, read.until = access.Credential(r), who.until
		if err = who.grants.Decide(op, name); errors.Is(err, access.ErrHidden) && g.isVisibleToAll(s, op, name) {
			err = access.ErrDenied
		}
		err = who.grants.Explain(err, op, name)
	}
	further := access.IsSubsequent(r)
	var acquired charges
	if err == nil && !further && (isFirstCheck(r, op) || isSnapshotOrTrim(r, op)) && !isTransactionPart(r, name) {
		acquired, err = g.budgets.acquire(who, name, false, g.options.Now)
	}
	if err != nil {
		return access.Grant{}, g.refuse(r, who.subject, op, name, err)
	}
	grant.Client = who.name
	if len(acquired) > 0 {
		grant.Done = acquired.release
	}
	switch {
	case op == access.Scope:
		bucket, _, _ := strings.Cut(name, "/")
		grant.Subscriptions = who.grants.Subscriptions(bucket)
	case op == access.Read && r.Method == http.MethodPut:
		grant.NoPin = !who.grants.MayPin(name, s.public.grants)
	case further:
	case op == access.Read && r.Method == http.MethodGet:
		grant.Watch = g.leases.watch(s, read)
	case op == access.Follow || op == access.ReadAll && r.Method == http.MethodGet:
		g.grantFollowing(&grant, s, who, read, acquired)
	case read.credential != "" && (r.Method == http.MethodGet || op == access.Subscribe):
		grant.Watch = g.leases.watch(s, read)
	}
	return grant, nil
}

// refuse returns err, and records it unless the request goes on (see access.Probe).
func (g *Guard) refuse(r *http.Request, subject string, op access.Operation, name string, err error) error {
	if access.IsProbe(r) {
		return err
	}
	return g.refusals.record(subject, op, name, err)
}

// TryAllow is the non-blocking form of Allow (see access.NonBlocking). It grants only POST appends
// by clients whose credential is cached, and not the appends within a transaction. A false result
// is not a refusal: Allow must decide.
func (g *Guard) TryAllow(r *http.Request, op access.Operation, name string, pipelined bool) (access.Grant, bool) {
	if op != access.Append || r.Method != http.MethodPost || isTransactionPart(r, name) {
		return access.Grant{}, false
	}
	now, hash := g.options.Now(), hashOf(access.Credential(r))
	who := g.state.Load().known.find(&hash)
	if who == nil || who.expired(now) || who.grants.Decide(op, name) != nil {
		return access.Grant{}, false
	}
	acquired, err := g.budgets.acquire(who, name, pipelined, func() time.Time { return now })
	if err != nil {
		return access.Grant{}, false
	}
	grant := who.grant()
	if len(acquired) > 0 {
		grant.Done, grant.Refund = acquired.release, func() { acquired.refund(now) }
	}
	return grant, true
}

// grantFollowing completes the grant for a request that follows many streams on one SSE connection.
// The request selects the streams either by a list or by a prefix. grantFollowing sets these
// fields:
//   - Grant.Watch, if the request has a credential;
//   - Grant.Notify, if the request has a list;
//   - Grant.Follow, always.
func (g *Guard) grantFollowing(grant *access.Grant, s *state, who *client, p permit, acquired charges) {
	if p.credential != "" {
		grant.Watch = g.leases.watch(s, p)
	}
	if p.op == access.Follow {
		grant.Notify = g.leases.notify(s, p.name)
	}
	grant.Follow = func(streams int) error {
		if err := acquired.follow(streams); err != nil {
			return g.refusals.record(who.subject, p.op, p.name, err)
		}
		return nil
	}
}

// followsAnonymously reports whether a request to follow a list has no credential and needs none. A
// compressed list is cheap to send and costly to inflate, so it needs one unless the bucket has
// public streams.
func (g *Guard) followsAnonymously(s *state, r *http.Request, name string) bool {
	if r.Header.Get("Authorization") != "" || access.Credential(r) != "" {
		return false
	}
	bucket, _, _ := strings.Cut(name, "/")
	compressed := strings.Contains(strings.ToLower(r.Header.Get("Content-Encoding")), "gzip")
	return !compressed || s.rules.Publishes(bucket) || g.inPublicBucket(name)
}

// publicReader decides whose limits apply to a read of a public stream or a key set. If the request
// has a valid credential, it returns that credential's client. Otherwise it returns the anonymous
// client, because a public read is allowed even with a missing or invalid credential.
func (g *Guard) publicReader(s *state, r *http.Request, now time.Time) *client {
	if credential := access.Credential(r); credential != "" {
		if who, err := g.clientOf(s, credential, now); err == nil {
			return who
		}
	}
	return s.public
}

// isPublic reports whether everyone may read a stream, because of a rule or the settings of its
// bucket.
func (g *Guard) isPublic(s *state, op access.Operation, name string) bool {
	if op != access.Read {
		return false
	}
	return s.public.grants.Decide(op, name) == nil || g.inPublicBucket(name)
}

func (g *Guard) inPublicBucket(name string) bool {
	bucket, _, _ := strings.Cut(name, "/")
	return g.options.IsPublic != nil && g.options.IsPublic(bucket)
}

// isVisibleToAll reports whether the named stream's existence is no secret, because even a client
// without a credential has some access to it. A client with no access to a stream normally gets
// 404, which hides the stream. For a stream that is visible to all, it gets 403 instead.
func (g *Guard) isVisibleToAll(s *state, op access.Operation, name string) bool {
	return g.isPublic(s, access.Read, name) || errors.Is(s.public.grants.Decide(op, name), access.ErrDenied)
}

// isExempt reports whether the guard lets a request pass without authenticating its client. That
// applies to:
//   - admin requests, if they have the admin secret, or if the admin port is open because no rule
//     grants access to it;
//   - subscription requests that carry the token of a wake (a notification of new data), which
//     their handler checks.
func (g *Guard) isExempt(s *state, r *http.Request, op access.Operation, name string) bool {
	switch op {
	case access.Administer:
		return !s.rules.Administered() || g.hasSecret(r)
	case access.Subscribe:
		return access.IsReport(r, name) && access.Credential(r) != ""
	}
	return false
}

func (g *Guard) hasSecret(r *http.Request) bool {
	secret := g.options.AdminSecret()
	return secret != "" && subtle.ConstantTimeCompare([]byte(secret), []byte(access.Credential(r))) == 1
}

// isSnapshotOrTrim reports whether a request publishes a stream snapshot or trims a stream. Both
// are PUT requests. A snapshot is authorized as access.Append, and a trim as access.Delete.
func isSnapshotOrTrim(r *http.Request, op access.Operation) bool {
	return r.Method == http.MethodPut && (op == access.Append || op == access.Delete)
}

const transaction = "/$transaction"

// isTransactionPart reports whether an Allow call is for one of a transaction's streams, and not
// for the transaction itself. Such calls do not count against the client's limits, because the
// whole transaction counts as one request.
func isTransactionPart(r *http.Request, name string) bool {
	return strings.HasSuffix(r.URL.Path, transaction) && !strings.HasSuffix(name, transaction)
}

// isKeySet reports whether the request reads jwks.json, the public keys with which receivers verify
// webhook signatures.
func isKeySet(r *http.Request, name string) bool {
	return strings.HasSuffix(name, "/__ds/jwks.json") && (r.Method == http.MethodGet || r.Method == http.MethodHead)
}

// isFirstCheck reports whether this is the first Allow call for an HTTP request. Only the first
// call counts against the client's limits. Later calls authorize other names in the same request,
// such as a fork's source or a subscription's streams.
//
// The guard does not remember earlier calls. It infers the answer from op and the HTTP method. For
// example, a PUT that creates a fork is checked for Create and then for Read of the source, so only
// Create counts as first.
func isFirstCheck(r *http.Request, op access.Operation) bool {
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return op != access.Scope
	case http.MethodPost:
		return op == access.Append || op == access.Subscribe || op == access.Follow
	case http.MethodPut:
		return op == access.Create || op == access.Manage || op == access.Subscribe
	}
	return true
}

const realm = `Bearer realm="ursula"`

// maxDescription bounds the reason in WWW-Authenticate. Proxies refuse responses with large
// headers.
const maxDescription = 800

// missingCredential returns the error for a request without a credential. The error does not quote
// the Authorization header, which may hold a secret token that only lacks the "Bearer" prefix.
func missingCredential(r *http.Request) error {
	reason := "send a token as the header 'Authorization: Bearer TOKEN', or as the query parameter 'token'"
	if r.Header.Get("Authorization") != "" {
		reason = "the header Authorization has no Bearer token: " + reason
	}
	return &access.Unauthenticated{Challenge: realm, Reason: reason}
}

// invalidCredential returns the error for an invalid credential, with the challenge that RFC 6750
// specifies.
func invalidCredential(reason error) error {
	text := reason.Error()
	return &access.Unauthenticated{Challenge: realm + `, error="invalid_token", error_description="` + description(text) + `"`, Reason: text}
}

// description makes the reason for a refusal safe to put in a WWW-Authenticate header. It shortens
// the text, and replaces the characters that RFC 6750 forbids there: double quotes, backslashes and
// all but printable ASCII.
func description(reason string) string {
	text := strings.Map(func(r rune) rune {
		switch {
		case r == '"':
			return '\''
		case r == '\\' || r < ' ' || r > '~':
			return '?'
		}
		return r
	}, reason)
	return text[:min(len(text), maxDescription)]
}
