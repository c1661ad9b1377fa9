package jwt

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"ursula/core/base/dirty"
	"ursula/core/base/redirect"
	"ursula/core/httpapi/access"
)

const (
	longestWait = 2 * time.Second  // wait limit for a request whose token has an unknown key
	retryAfter  = 10 * time.Second // time between fetches that fail or find no key
	maxAbsent   = 256              // size of the negative cache of key ids
)

// Rate limit of the fetches that tokens trigger, because any client can make up a key id.
const (
	fetchEvery = 10 * time.Second
	fetchBurst = 3
)

// keySet are the public keys of an issuer, as it published them last. Only one fetch runs at a
// time, so an older set never replaces a newer one.
type keySet struct {
	options  *Options
	source   source
	allowed  *rate.Limiter // fetches for unknown key ids
	rechecks *rate.Limiter // fetches for wrong signatures, which must not delay a key with a new id
	current  atomic.Pointer[published]
	fetched  chan struct{} // tells Watch that a fetch has ended

	mu      sync.Mutex
	running *fetch // nil: none
	// last is the time of the last fetch, by the wall clock, which also runs while the process is
	// suspended.
	last    time.Time
	failure *fetchError // error of the last fetch
	// absent is a negative cache: hashes of withdrawn or unknown ids; the newest is last.
	absent [][sha256.Size]byte
}

// fetch is one attempt to read the keys.
type fetch struct {
	began   time.Time
	done    chan struct{}
	failure *fetchError // valid once done is closed
}

// wait reports whether the fetch has ended within the limit.
func (f *fetch) wait(limit time.Duration) bool {
	select {
	case <-f.done:
		return true
	case <-time.After(limit):
		return false
	}
}

func newKeySet(o *Options) *keySet {
	return &keySet{
		options: o, source: source{o.Issuer, o.KeysURL, redirect.Confine(&http.Client{Timeout: fetchTimeout})},
		allowed: rate.NewLimiter(rate.Every(fetchEvery), fetchBurst), fetched: make(chan struct{}, 1),
		rechecks: rate.NewLimiter(rate.Every(fetchEvery), fetchBurst),
	}
}

// fetchFor fetches the keys for a request, if the budget allows, and waits for at most longestWait.
// found reports whether a set has what the request needs. fetchFor returns the last fetch or nil,
// and whether that has ended.
func (k *keySet) fetchFor(budget *rate.Limiter, found func(*published) bool) (f *fetch, ended bool) {
	deadline := time.Now().Add(longestWait)
	f, joined := k.start(context.Background(), budget.Allow)
	ended = f != nil && f.wait(time.Until(deadline))
	if joined && ended && f.failure == nil && !found(k.current.Load()) {
		// That fetch began before the token arrived, and may predate its key. Only a later one
		// shows that the key is absent.
		f, _ = k.start(context.Background(), budget.Allow)
		ended = f != nil && f.wait(time.Until(deadline))
	}
	return f, ended
}

// refetchChanged fetches the keys after a signature has failed against the known set, because a new
// key may reuse an id or have none. It returns nil unless the keys have changed.
func (k *keySet) refetchChanged(known *published) *published {
	k.fetchFor(k.rechecks, func(p *published) bool { return !p.same(known) })
	if now := k.current.Load(); !now.same(known) {
		return now
	}
	return nil
}

// fetchUnknown fetches the keys for a token whose key is unknown, and returns those that may have
// signed it.
func (k *keySet) fetchUnknown(id, algorithm string) ([]any, error) {
	f, ended := k.fetchFor(k.allowed, func(p *published) bool { return len(p.find(id, algorithm)) > 0 })
	now := k.current.Load()
	if keys := now.find(id, algorithm); len(keys) > 0 {
		return keys, nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case slices.Contains(k.absent, hashOf(id)): // the issuer has answered this before
		return nil, now.refusal(id, algorithm)
	case now.size() == 0:
		return nil, fmt.Errorf("%w: %w", access.ErrUnverifiable, k.noKeys(now))
	case ended && f.failure == nil:
		k.markAbsent(id)
		return nil, now.refusal(id, algorithm)
	case k.failure != nil:
		return nil, fmt.Errorf("%w: its key is unknown, and %s", access.ErrUnverifiable, k.failure.reason)
	case f != nil:
		return nil, fmt.Errorf("%w: its key is unknown, and the issuer has not answered within %s", access.ErrUnverifiable, longestWait)
	}
	return nil, throttledError{}
}

// throttledError is the refusal of an unknown key while the issuer may not be asked.
type throttledError struct{}

func (throttledError) Error() string {
	return "the token's key is unknown, and other unknown keys have used up the server's requests to the issuer: try again"
}

func (throttledError) Unwrap() error { return &access.Throttled{After: fetchEvery / 2} }

// hashOf bounds the memory for an id that a client has chosen.
func hashOf(id string) [sha256.Size]byte { return sha256.Sum256([]byte(id)) }

// markAbsent needs k.mu.
func (k *keySet) markAbsent(id string) {
	k.absent = append(k.absent[max(0, len(k.absent)+1-maxAbsent):], hashOf(id))
}

func (k *keySet) problem() error {
	now := k.current.Load()
	if now.size() > 0 {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.noKeys(now)
}

// noKeys says why a set is empty. It needs k.mu.
func (k *keySet) noKeys(empty *published) error {
	reason := "the issuer has not answered yet"
	switch {
	case k.failure != nil:
		reason = k.failure.reason
	case empty != nil:
		reason = fmt.Sprintf("the key set has no RSA, ECDSA or EdDSA key for signatures, and %d others", len(empty.skipped))
	}
	return errors.New("the server has no keys of the issuer: " + reason)
}

// due returns the time until the next regular fetch.
func (k *keySet) due() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	every, age := k.options.Refresh, time.Since(k.last)
	if k.failure != nil || k.current.Load().size() == 0 {
		every = min(every, retryAfter)
	}
	if age < 0 { // the clock was set back
		return 0
	}
	return every - age
}

// refresh returns the running fetch, which it starts if there is none.
func (k *keySet) refresh(ctx context.Context) *fetch {
	f, _ := k.start(ctx, func() bool { return true })
	return f
}

// start is refresh, but returns nil if there is no fetch and a new one is not allowed. It also
// reports whether the fetch was already running.
func (k *keySet) start(ctx context.Context, allowed func() bool) (f *fetch, joined bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	joined = k.running != nil
	if !joined && allowed() {
		k.running = &fetch{began: time.Now().Round(0), done: make(chan struct{})}
		go k.run(ctx, k.running)
	}
	return k.running, joined
}

// run carries out a fetch. After a failure the old keys stay.
func (k *keySet) run(ctx context.Context, f *fetch) {
	next, failure := k.source.fetch(ctx)
	if failure == nil {
		k.replace(next)
	}
	k.mu.Lock()
	before := k.failure
	k.running, k.last, k.failure, f.failure = nil, f.began, failure, failure
	if failure != nil { // pause after a timeout, too
		k.last = time.Now().Round(0)
	}
	k.mu.Unlock()
	if ctx.Err() == nil {
		k.report(before, failure)
	}
	close(f.done)
	dirty.Wake(k.fetched)
}

// replace installs a key set.
func (k *keySet) replace(next *published) {
	k.mu.Lock()
	old := k.current.Swap(next)
	ids := next.ids()
	for _, id := range old.ids() {
		if !slices.Contains(ids, id) {
			k.markAbsent(id)
		}
	}
	k.mu.Unlock()
	if next.same(old) {
		return
	}
	if k.options.Changed != nil {
		k.options.Changed()
	}
	log := k.options.Log.With("issuer", k.options.Issuer)
	log.Info("the issuer's keys have changed", "keys", ids)
	for _, s := range next.skipped {
		if !errors.Is(s.why, errNotForSignatures) {
			log.Warn("a key of the issuer cannot be used", "key", s.id, "error", s.why)
		}
	}
	if len(ids) == 0 {
		log.Error("the issuer publishes no usable key: all of its tokens are refused")
	}
}

// report logs when fetches begin to fail, fail for another reason, or succeed again.
func (k *keySet) report(before, now *fetchError) {
	log := k.options.Log.With("issuer", k.options.Issuer)
	switch {
	case now == nil && before != nil:
		log.Info("the issuer's keys can be read again")
	case now == nil, before != nil && before.reason == now.reason:
	case k.current.Load().size() == 0:
		log.Error("the issuer's keys cannot be read, and none are known: all of its tokens are refused", "error", now)
	default:
		log.Warn("the issuer's keys cannot be read: known ones stay valid", "error", now)
	}
}

// Directory keeps small files. Load returns nil for a file that is not there.
type Directory interface {
	Load(name string) ([]byte, error)
	Save(name string, content []byte) error
}

// keysFile holds the keys that the issuer published last, so that a node can start while the
// issuer is down. It is a JSON Web Key Set with the name of the issuer.
const keysFile = "issuer-keys.json"

type savedKeys struct {
	Issuer string            `json:"issuer"`
	Keys   []json.RawMessage `json:"keys"`
}

// Keep loads the keys that are saved in d, and makes Watch save new ones there. Call it before
// Watch.
func (i *Issuer) Keep(d Directory) error {
	i.directory = d
	text, err := d.Load(keysFile)
	if err != nil || text == nil {
		return err
	}
	var kept savedKeys
	if err := json.Unmarshal(text, &kept); err != nil {
		return fmt.Errorf("%s: %w", keysFile, err)
	}
	if kept.Issuer != i.options.Issuer {
		return nil // the setting has changed
	}
	i.saved = parseKeys(kept.Keys)
	i.keys.current.CompareAndSwap(nil, i.saved) // newer ones may be there
	return nil
}

// save keeps the keys for the next start, unless the directory has them.
func (i *Issuer) save(p *published) error {
	if i.directory == nil || p == nil || p.same(i.saved) {
		return nil
	}
	kept := savedKeys{Issuer: i.options.Issuer, Keys: []json.RawMessage{}}
	for _, k := range p.keys {
		text, err := json.Marshal(k.members)
		if err != nil {
			return fmt.Errorf("%s: %w", keysFile, err)
		}
		kept.Keys = append(kept.Keys, text)
	}
	text, err := json.MarshalIndent(kept, "", "  ")
	if err != nil {
		return fmt.Errorf("%s: %w", keysFile, err)
	}
	if err := i.directory.Save(keysFile, text); err != nil {
		return err
	}
	i.saved = p
	return nil
}

// Watch keeps the issuer's keys up to date, and saves them, until ctx ends.
func (i *Issuer) Watch(ctx context.Context) {
	for ctx.Err() == nil {
		var due <-chan time.Time
		if wait := i.keys.due(); wait > 0 {
			due = time.After(wait)
		} else {
			i.keys.refresh(ctx)
		}
		select {
		case <-due:
		case <-i.keys.fetched:
			if err := i.save(i.keys.current.Load()); err != nil {
				i.options.Log.Warn("the issuer's keys are not kept for the next start", "error", err)
			}
		case <-ctx.Done():
		}
	}
}

// Poll fetches the keys if that is due, and waits until at most 2 seconds after the fetch began. It
// is for programs that are suspended between requests, where Watch's timers do not run.
func (i *Issuer) Poll() {
	if i.keys.current.Load().size() > 0 && i.keys.due() <= 0 { // without keys, none can be outdated
		f := i.keys.refresh(context.Background())
		f.wait(longestWait - max(time.Since(f.began), 0)) // the clock may have been set back
	}
}
