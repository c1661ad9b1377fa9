package guard_test

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/httpapi/access/guard"
	"ursula/core/httpapi/access/policy"
)

// world is what a guard depends on, for tests in which it changes during reads.
type world struct {
	fixture
	mu       sync.Mutex
	tokens   map[string]time.Time // expiry time by token
	public   bool                 // whether the bucket "open" is public
	slow     time.Duration        // the authenticator's delay
	verified atomic.Int64
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, rules: allRead, public: true}
	w.tokens = map[string]time.Time{"ann": time.Now().Add(time.Minute), "bob": {}}
	w.Guard = guard.New(guard.Options{
		Authenticators: []guard.Authenticator{w.find}, Rules: w.parse, Now: time.Now, Log: slog.New(slog.DiscardHandler),
		IsPublic: func(bucket string) bool {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.public && bucket == "open"
		},
	})
	return w
}

func (w *world) find(token string, _ time.Time) (*policy.Principal, error) {
	w.verified.Add(1)
	w.mu.Lock()
	until, known := w.tokens[token]
	slow := w.slow
	w.mu.Unlock()
	if time.Sleep(slow); !known {
		return nil, nil
	}
	return &policy.Principal{Subject: token, Until: until}, nil
}

func (w *world) change(do func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	do()
}

// read begins a read that lasts until the test ends, and counts how often it is revoked.
func (w *world) read(live bool, credential, name string) *atomic.Int64 {
	grant, err := w.ask(credential, name)
	if err != nil {
		w.t.Fatal(err)
	}
	revoked := new(atomic.Int64)
	w.t.Cleanup(grant.Watch(live, func() { revoked.Add(1) }))
	return revoked
}

func TestRevocationsEndReads(t *testing.T) {
	const noPublic, onlyBob = "[[allow]]\nsubject='*'\nmay=['read']\nstreams=['**']", "[[allow]]\nsubject='bob'\nmay=['read']\nstreams=['**']"
	for name, c := range map[string]struct {
		credential, stream string
		revoke             func(*world)
	}{
		"token deleted":     {"ann", "v1/a", func(w *world) { delete(w.tokens, "ann"); w.Reset() }},
		"expiry moved":      {"ann", "v1/a", func(w *world) { w.tokens["ann"] = time.Now().Add(time.Second); w.Reset() }},
		"rule removed":      {"ann", "v1/a", func(w *world) { w.reload(onlyBob) }},
		"public rule gone":  {"", "v1/news", func(w *world) { w.reload(noPublic) }},
		"public_read ended": {"", "open/a", func(w *world) { w.public = false }},
	} {
		for _, live := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				revoked, other := w.read(live, c.credential, c.stream), w.read(live, "bob", "v1/a")
				w.Reset()
				time.Sleep(20 * time.Second)
				before := revoked.Load()
				w.change(func() { c.revoke(w) })
				time.Sleep(4 * time.Second)
				if before > 0 || revoked.Load() < 2 || other.Load() > 0 {
					t.Errorf("%s, live %v: revoked %d times before and %d after; another read %d times", name, live, before, revoked.Load(), other.Load())
				}
			})
		}
	}
}

func TestAReadThatOutlivesItsRuleEndsWithPublicRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.change(func() { w.public = false })
		revoked := w.read(true, "bob", "open/a")
		w.change(func() { w.public = true })
		w.reload("[[public]]\nstreams=['news']")
		time.Sleep(20 * time.Second)
		if revoked.Load() > 0 {
			t.Error("the read of a public stream was revoked")
		}
		w.change(func() { w.public = false })
		if _, err := w.ask("bob", "open/a"); err == nil {
			t.Fatal("a new read is allowed")
		}
		time.Sleep(4 * time.Second)
		if revoked.Load() == 0 {
			t.Error("the read goes on, although neither a rule nor the bucket permits it")
		}
	})
}

func TestExpiryEndsLiveReadsOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		live, download := w.read(true, "ann", "v1/a"), w.read(false, "ann", "v1/a")
		time.Sleep(62 * time.Second)
		w.Reset()
		time.Sleep(time.Minute)
		if live.Load() == 0 || download.Load() > 0 {
			t.Errorf("revoked: the live read %d times, the download %d times", live.Load(), download.Load())
		}
		if _, err := w.ask("ann", "v1/a"); err == nil {
			t.Error("verifying the download has made the expired token valid")
		}
	})
}

func TestASlowAuthenticatorDelaysNoRevocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		revoked := w.read(true, "ann", "v1/a")
		w.change(func() { w.slow = time.Minute })
		w.Reset()
		time.Sleep(6 * time.Second)
		if revoked.Load() == 0 {
			t.Error("the read goes on unverified")
		}
		time.Sleep(time.Minute)
	})
}

func TestIdleReadersAreVerifiedOnlyAfterAReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for range 100 {
			w.read(true, "bob", "v1/a")
		}
		for want := range int64(2) {
			time.Sleep(time.Minute)
			if got := w.verified.Load(); got != want+1 {
				t.Errorf("%d verifications after %d resets", got, want)
			}
			w.Reset()
		}
	})
}

func TestAResetEndsReadsWithoutWaitingForASweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		var revoked *atomic.Int64
		for range 100 {
			revoked = w.read(true, "ann", "v1/a")
		}
		time.Sleep(900 * time.Millisecond) // just before a sweep
		w.change(func() { delete(w.tokens, "ann") })
		w.Reset()
		synctest.Wait()
		if revoked.Load() != 1 || w.verified.Load() != 2 {
			t.Errorf("revoked %d times, want 1; the token was verified %d times, want 2", revoked.Load(), w.verified.Load())
		}
		time.Sleep(900 * time.Millisecond)
		if revoked.Load() != 1 {
			t.Error("the read had no time to end cleanly")
		}
		time.Sleep(time.Second)
		if revoked.Load() != 2 {
			t.Error("a read that does not end is not revoked again")
		}
	})
}

func TestAnEndedReadIsNotRevoked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		grant, _ := w.ask("ann", "v1/a")
		grant.Watch(true, func() { t.Error("revoked after stop") })()
		time.Sleep(time.Hour)
	})
}
