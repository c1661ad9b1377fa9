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
		if r.archived || u.deliveredSince(r) {
			found = append(found, Unreadable{key, r.err})
		}
	}
	slices.SortFunc(found, func(a, b Unreadable) int { return strings.Compare(a.Key, b.Key) })
	return found
}

// unreadable remembers the keys whose last read was refused. S3 says "access denied" both of one
// object and of a whole bucket, so only the reads of other keys tell which it is.
//
// For example, a read of key A is refused at 10:00:00. The whole bucket may be denied, so A is not
// yet listed as Unreadable. A read of B that began at 09:59:59 and now succeeds changes nothing,
// because the bucket's policy may have changed in between. But once a read that began at 10:00:01
// succeeds, the store is known to work, and A is listed.
type unreadable struct {
	mu   sync.Mutex
	keys map[string]refusal
	// lastRead is when the latest read began that delivered an object. "Not found" does not count,
	// because a policy that denies all objects still allows that answer.
	lastRead time.Time
}

// refusal describes the consecutive refused reads of one key.
type refusal struct {
	first    time.Time // time of the first refusal
	last     time.Time // time of the latest refusal or probe
	err      error     // error of the latest refusal
	archived bool      // the store said that the object is archived, which concerns no other object
}

// keyHistory is what earlier calls say about a refused read. For other calls, it is zero.
type keyHistory struct {
	repeated bool // the key was refused before
	alone    bool // the store has delivered another object since the key's first refusal
}

// narrow records the outcome of a call. It turns refused into refusedAlone if only this object is
// affected, and into refusedAll if all objects seem to be.
func (c *call) narrow(o outcome, err error) outcome {
	var history keyHistory
	if c.op != List {
		history = c.store.unreadable.record(c, o, err)
	}
	switch {
	case o != refused:
		return o
	case history.alone:
		return refusedAlone
	// One retrying reader must not take every trial, and so keep the breaker open.
	case !history.repeated && c.store.health.readsFail():
		return refusedAll
	}
	return refused
}

// record remembers the key of a refused read, and forgets a key that was read, replaced or is gone.
func (u *unreadable) record(c *call, o outcome, err error) keyHistory {
	u.mu.Lock()
	defer u.mu.Unlock()
	isRead := kindOf(c.op) == reads
	if isRead && (o == refused || o == archived) {
		return u.addRefusal(c.key, err, o == archived)
	}
	if o == succeeded || o == notFound {
		delete(u.keys, c.key)
	}
	if isRead && o == succeeded && c.sent.After(u.lastRead) {
		u.lastRead = c.sent
	}
	return keyHistory{}
}

// addRefusal records a refused read. u.mu is held.
func (u *unreadable) addRefusal(key string, err error, isArchived bool) keyHistory {
	now := time.Now()
	r, repeated := u.keys[key]
	if !repeated {
		r.first = now
		u.makeRoom()
	}
	r.last, r.err, r.archived = now, err, isArchived
	u.keys[key] = r
	return keyHistory{repeated: repeated, alone: u.deliveredSince(r)}
}

// deliveredSince reports whether a read that began after the first refusal of r has delivered an
// object. u.mu is held.
func (u *unreadable) deliveredSince(r refusal) bool { return u.lastRead.After(r.first) }

// makeRoom prepares u.keys for one more key. u.mu is held.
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
		u.keys[key] = r
		keys = append(keys, key)
	}
	return keys
}
