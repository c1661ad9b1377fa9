package guard

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/access/claims"
	"ursula/core/httpapi/access/policy"
)

// client describes the holder of a credential: who it is, what it may do, and which limits apply to
// it (see account). It is cached, so that the credential need not be verified for each request.
type client struct {
	subject  string
	name     string    // the value for access.Grant.Client
	until    time.Time // when the credential expires; zero: never
	grants   *policy.Grants
	accounts []account
}

func (c *client) expired(now time.Time) bool { return !c.until.IsZero() && !now.Before(c.until) }

// grant returns what all grants for the client's credential have in common.
func (c *client) grant() access.Grant {
	return access.Grant{Client: c.name, Until: c.until, Private: true, Signed: c.grants.Signed()}
}

// client builds the client value for a principal: it looks up which permissions and which limits
// the current rules give to the principal. Pass nil for a client without a credential.
func (s *state) client(p *policy.Principal) *client {
	c := &client{grants: s.rules.Grants(p), accounts: s.accounts(p)}
	if p != nil {
		c.subject, c.until = p.Subject, p.Until
		// This never equals an anonymous client's name (see fair.Anonymous).
		c.name = string(p.Kind) + " " + p.Subject
	}
	return c
}

// maxCredential is the size of the longest credential that is accepted.
const maxCredential = 16 << 10

// identify authenticates a request, and returns the client that sent it. If the credential is
// missing or invalid, the error is an *access.Unauthenticated. If it cannot be checked now, the
// error wraps either an *access.Throttled or access.ErrUnverifiable.
func (g *Guard) identify(s *state, r *http.Request) (*client, error) {
	credential := access.Credential(r)
	if credential == "" {
		return nil, missingCredential(r)
	}
	return g.clientOf(s, credential, g.options.Now())
}

// clientOf returns the client that holds a credential, if the credential is valid at the given
// time. It returns the same errors as Guard.identify.
func (g *Guard) clientOf(s *state, credential string, now time.Time) (*client, error) {
	if len(credential) > maxCredential {
		return nil, invalidCredential(fmt.Errorf("the token is too long: it has %d bytes, and the limit is %d", len(credential), maxCredential))
	}
	hash := hashOf(credential)
	if c := s.known.find(&hash); c != nil && !c.expired(now) {
		return c, nil
	}
	p, err := g.authenticate(credential, now)
	if err != nil {
		return nil, err
	}
	c := s.client(p)
	if c.expired(now) {
		return nil, invalidCredential(errors.New("the token has expired: " + claims.Times("expires", c.until, now)))
	}
	s.known.add(&hash, c)
	return c, nil
}

// hashOf hashes a credential. It does not allocate for credentials of the usual size.
func hashOf(credential string) [sha256.Size]byte {
	var usual [2048]byte
	if len(credential) <= len(usual) {
		return sha256.Sum256(usual[:copy(usual[:], credential)])
	}
	return sha256.Sum256([]byte(credential))
}

func (g *Guard) authenticate(credential string, now time.Time) (*policy.Principal, error) {
	for _, authenticate := range g.options.Authenticators {
		p, err := authenticate(credential, now)
		if errors.Is(err, access.ErrThrottled) || errors.Is(err, access.ErrUnverifiable) {
			return nil, err
		}
		if err != nil {
			return nil, invalidCredential(err)
		}
		if p != nil {
			return p, nil
		}
	}
	return nil, invalidCredential(errors.New("the token is not known"))
}

// The cache of authenticated clients is split into shards with separate locks, to reduce
// contention.
const (
	shards   = 64
	perShard = 256
)

// clients is the cache of authenticated clients. It maps the hash of a credential to the client
// that holds it.
type clients [shards]struct {
	sync.RWMutex
	of map[[sha256.Size]byte]*client
}

func newClients() *clients {
	known := new(clients)
	for i := range known {
		known[i].of = make(map[[sha256.Size]byte]*client)
	}
	return known
}

func (k *clients) find(hash *[sha256.Size]byte) *client {
	shard := &k[hash[0]%shards]
	shard.RLock()
	defer shard.RUnlock()
	return shard.of[*hash]
}

// add caches a client. If the shard is full it evicts an arbitrary one, whose next request
// authenticates again.
func (k *clients) add(hash *[sha256.Size]byte, c *client) {
	shard := &k[hash[0]%shards]
	shard.Lock()
	defer shard.Unlock()
	for other := range shard.of {
		if len(shard.of) < perShard {
			break
		}
		delete(shard.of, other)
	}
	shard.of[*hash] = c
}
