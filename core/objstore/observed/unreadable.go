package observed

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// maxUnreadable limits the keys that are remembered. A further one replaces the oldest.
	maxUnreadable = 1024
	// retryAfter is how long a key is left alone before a probe tries it again.
	retryAfter    = 30 * time.Second
	retriesAtOnce = 4
)

// Unreadable is an object that exists, but that a store which otherwise works does not deliver.
type Unreadable struct {
	Key string
	Err error // wraps objstore.ErrArchived or objstore.ErrRefused
}

// Unreadable returns the objects that this process has found archived or refused, sorted by key.
// An object is dropped once it is read, replaced or gone. The method does not wait.
func (s *Store) Unreadable() (found []Unreadable) {
	u := &s.unreadable
	u.mu.Lock()
	defer u.mu.Unlock()
	for key, r := range u.keys {
		if r.archived || u.lastRead.After(r.first) {
			found = append(found, Unreadable{key, r.err})
		}
	}
	slices.SortFunc(found, func(a, b Unreadable) int { return strings.Compare(a.Key, b.Key) })
	return found
}

// unreadable remembers the keys whose last read was refused. S3 says "access denied" both of one
// object and of a whole bucket, so only the reads of other keys tell which it is.
type unreadable struct {
	mu   sync.Mutex
	keys map[string]refusal
	// lastRead is when the latest read began that delivered an object. "Not found" does not count,
	// because a policy that denies all objects still allows that answer.
	lastRead time.Time
}

type refusal struct {
	first, last time.Time
	err         error
	archived    bool
}

// narrow records the outcome of a call, and says of a refusal how far it reaches, if that is known.
func (c *call) narrow(o outcome, err error) outcome {
	repeated, alone := false, false
	if c.op != List {
		repeated, alone = c.store.unreadable.record(c, o, err)
	}
	switch {
	case o != refused:
		return o
	case alone:
		return refusedAlone
	// One retrying reader must not take every trial, and so keep the breaker open.
	case !repeated && c.store.health.readsFail():
		return refusedAll
	}
	return refused
}

// record reports whether a refused read's key was refused before, and whether another object has
// been read since.
func (u *unreadable) record(c *call, o outcome, err error) (repeated, alone bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch read := kindOf(c.op) == reads; {
	case o == succeeded, o == notFound:
		delete(u.keys, c.key)
		if read && o == succeeded && c.sent.After(u.lastRead) {
			u.lastRead = c.sent
		}
	case read && (o == refused || o == archived):
		now := time.Now()
		r, known := u.keys[c.key]
		if !known {
			r.first = now
			u.makeRoom()
		}
		u.keys[c.key] = refusal{r.first, now, err, o == archived}
		return known, u.lastRead.After(r.first)
	}
	return false, false
}

func (u *unreadable) makeRoom() {
	if u.keys == nil {
		u.keys = make(map[string]refusal)
	}
	if len(u.keys) == maxUnreadable {
		delete(u.keys, u.oldestFirst()[0])
	}
}

// oldestFirst returns the keys in the order of their last reads. u.mu is held.
func (u *unreadable) oldestFirst() []string {
	keys := slices.Sorted(maps.Keys(u.keys))
	slices.SortStableFunc(keys, func(a, b string) int { return u.keys[a].last.Compare(u.keys[b].last) })
	return keys
}

// due returns some keys that nobody has tried to read for retryAfter, and counts them as tried.
func (u *unreadable) due(now time.Time) (keys []string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, key := range u.oldestFirst() {
		r := u.keys[key]
		if len(keys) == retriesAtOnce || now.Sub(r.last) < retryAfter {
			break
		}
		r.last = now
		u.keys[key], keys = r, append(keys, key)
	}
	return keys
}
