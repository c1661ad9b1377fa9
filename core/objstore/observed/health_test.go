package observed

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/objstore"
)

// fake is a store that denies some kinds of calls, or hangs.
type fake struct {
	objstore.Conditional
	mu      sync.Mutex
	denied  []kind
	hangs   bool
	delay   time.Duration
	fault   func(ctx context.Context, call int) error // optional; it may wait
	calls   int
	faulted int // calls of fault
	objects map[string]bool
}

func (f *fake) deny(kinds ...kind) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.denied = kinds
}

func (f *fake) count() (calls, objects int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.calls, len(f.objects)
}

func (f *fake) call(ctx context.Context, k kind, do func() error) error {
	if f.hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	time.Sleep(f.delay)
	if f.fault != nil {
		f.mu.Lock()
		f.faulted++
		n := f.faulted
		f.mu.Unlock()
		if err := f.fault(ctx, n); err != nil {
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls++
	if slices.Contains(f.denied, k) {
		return objstore.ErrUnavailable
	}
	return do()
}

func (f *fake) Put(ctx context.Context, key string, _ ...[]byte) error {
	return f.call(ctx, writes, func() error { f.objects[key] = true; return nil })
}

func (f *fake) Delete(ctx context.Context, key string) error {
	return f.call(ctx, deletions, func() error { delete(f.objects, key); return nil })
}

func (f *fake) Stat(ctx context.Context, _ string) (objstore.Object, error) {
	return objstore.Object{}, f.call(ctx, reads, func() error { return objstore.ErrNotFound })
}

func probed(t *testing.T, f *fake, wanted bool) *Store {
	f.objects = map[string]bool{}
	b := New(f, Options{})
	go b.Probe(t.Context(), Probes{Wanted: func() bool { return wanted }, Writable: func() bool { return true }, ReadKey: "a.x"})
	return b
}

func useOnce(ctx context.Context, b *Store) {
	_ = b.Delete(ctx, "b.x")
	_, _ = b.Stat(ctx, "b.x")
	_ = b.Put(ctx, "b.x")
}

func after(d time.Duration, b *Store) Status {
	time.Sleep(d)
	synctest.Wait()
	return b.Status()
}

// TestEachKindOfCallCanFailAlone finds the failure by probes, although the other kinds succeed.
func TestEachKindOfCallCanFailAlone(t *testing.T) {
	for k := range kinds {
		synctest.Test(t, func(t *testing.T) {
			f := &fake{denied: []kind{k}}
			b := probed(t, f, false)
			began := time.Now()
			useOnce(t.Context(), b)
			if s := after(failAfter-time.Second, b); s != (Status{}) {
				t.Errorf("kind %d, soon: %+v", k, s)
			}
			if s := after(time.Minute, b); !errors.Is(s.Failure, objstore.ErrUnavailable) || !s.Since.Equal(began) {
				t.Errorf("kind %d, later: %+v", k, s)
			}
			if _, objects := f.count(); objects > 2 {
				t.Errorf("kind %d: probes have left %d objects", k, objects)
			}
		})
	}
}

func TestAStoreThatIsTooSlowIsFailing(t *testing.T) {
	for _, c := range []struct {
		delay time.Duration
		size  int
		want  error
	}{{4 * time.Second, 100, nil}, {8 * time.Second, 100, errSlow}, {8 * time.Second, 8 << 20, nil}} {
		synctest.Test(t, func(t *testing.T) {
			b := New(&fake{delay: c.delay, objects: map[string]bool{}}, Options{})
			for range 3 {
				if err := b.Put(t.Context(), "b.x", make([]byte, c.size)); err != nil {
					t.Fatal(err)
				}
			}
			if s := b.Status(); !errors.Is(s.Failure, c.want) {
				t.Errorf("after writes of %d bytes in %v each: %+v", c.size, c.delay, s)
			}
		})
	}
}

func TestOneFailureIsForgottenAndProbesEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{denied: []kind{writes, reads, deletions}}
		b := probed(t, f, false)
		useOnce(t.Context(), b)
		f.deny()
		s := after(time.Hour, b)
		if calls, objects := f.count(); s != (Status{}) || calls != 3+toleratedDebt || objects != 0 {
			t.Errorf("%+v after %d calls, %d objects", s, calls, objects)
		}
	})
}

func TestRelapsesProlongRecovery(t *testing.T) {
	const firstHold, forgetAfter = 30 * time.Second, time.Hour
	synctest.Test(t, func(t *testing.T) {
		f := &fake{}
		b := probed(t, f, true)
		for _, step := range []struct{ calm, hold time.Duration }{
			{time.Minute, firstHold}, {time.Minute, 2 * firstHold}, {time.Minute, 4 * firstHold}, {forgetAfter, firstHold},
		} {
			if s := after(step.calm, b); !s.Verified {
				t.Fatalf("before the outage: %+v", s)
			}
			f.deny(writes)
			// The store must not look healthy, or this node would be handed groups.
			if s := after(failAfter-time.Millisecond, b); s != (Status{}) {
				t.Fatalf("before any process can be failing: %+v", s)
			}
			if s := after(time.Minute, b); s.Failure == nil {
				t.Fatalf("in the outage: %+v", s)
			}
			f.deny()
			if s := after(proofTime-time.Second, b); s != (Status{Recovering: true}) {
				t.Fatalf("before every process has noticed the end of the outage: %+v", s)
			}
			// It can take over from a leader whose store still fails, however long its own
			// probation is.
			if s := after(step.hold-proofTime, b); s != (Status{Recovering: true, Verified: step.hold > proofTime}) {
				t.Fatalf("within %v: %+v", step.hold, s)
			}
			if s := after(2*probeEvery, b); s != (Status{Verified: true}) {
				t.Fatalf("after %v: %+v", step.hold, s)
			}
		}
	})
}

func TestAStoreThatHangsFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := probed(t, &fake{hangs: true}, false)
		impatient, cancel := context.WithTimeout(t.Context(), minWait/2)
		defer cancel()
		useOnce(impatient, b)
		if s := after(time.Minute, b); s != (Status{}) {
			t.Errorf("after a caller has left early: %+v", s)
		}
		patient, cancel := context.WithTimeout(t.Context(), minWait)
		defer cancel()
		useOnce(patient, b)
		if s := after(time.Minute, b); !errors.Is(s.Failure, context.DeadlineExceeded) {
			t.Errorf("after a caller has waited: %+v", s)
		}
	})
}

// TestRecoveryNeedsEvidence has no probes, and then a single success.
func TestRecoveryNeedsEvidence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{denied: []kind{writes}, objects: map[string]bool{}}
		b := New(f, Options{})
		useOnce(t.Context(), b)
		time.Sleep(failAfter)
		useOnce(t.Context(), b)
		f.deny()
		useOnce(t.Context(), b)
		if s := after(time.Hour, b); s != (Status{Recovering: true}) {
			t.Errorf("after an hour of silence: %+v", s)
		}
	})
}

func TestAFailureProlongsRecoveryAndProbesEndWithIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{denied: []kind{writes}}
		b := probed(t, f, false)
		useOnce(t.Context(), b)
		after(time.Minute+time.Second, b)
		f.deny()
		after(proofTime-2*probeEvery, b)
		f.deny(reads)
		useOnce(t.Context(), b)
		f.deny()
		if s := after(proofTime-time.Second, b); s != (Status{Recovering: true}) {
			t.Errorf("soon after a failure during the probation: %+v", s)
		}
		after(2*probeEvery, b)
		before, _ := f.count()
		s := after(time.Hour, b)
		if calls, _ := f.count(); s != (Status{}) || calls != before {
			t.Errorf("later: %+v after %d more calls", s, calls-before)
		}
	})
}

func refuse(context.Context) error { return objstore.ErrUnavailable }

// dawdle returns a fault that delays a call.
func dawdle(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error { return backoff.Sleep(ctx, d) }
}

// everyNth returns a fake with a fault of the first call, and of each n-th after it.
func everyNth(n int, fault func(context.Context) error) *fake {
	return &fake{fault: func(ctx context.Context, call int) error {
		if call%n != 1 {
			return nil
		}
		return fault(ctx)
	}}
}

// keepBusy begins ten writes a second until the test ends.
func keepBusy(t *testing.T, b *Store) {
	go func() {
		for backoff.Sleep(t.Context(), 100*time.Millisecond) == nil {
			go func() { _ = b.Put(t.Context(), "b.x") }()
		}
	}()
}

// TestAnErraticStoreIsFailing wants the verdict within a minute, and the store not to be trusted
// again while the fault lasts.
func TestAnErraticStoreIsFailing(t *testing.T) {
	for name, fault := range map[string]func(context.Context) error{"refusals": refuse, "delays": dawdle(6 * time.Second)} {
		for _, busy := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				b := probed(t, everyNth(4, fault), false)
				useOnce(t.Context(), b)
				if busy {
					keepBusy(t, b)
				}
				if s := after(time.Minute, b); s.Failure == nil {
					t.Fatalf("%s, busy: %v: %+v", name, busy, s)
				}
				for range 120 {
					if s := after(time.Second, b); s.Verified || s.Failure == nil && !s.Recovering {
						t.Fatalf("%s, busy: %v, later: %+v", name, busy, s)
					}
				}
			})
		}
	}
}

// TestRareFailuresAndOneInterruptionAreNotErratic includes calls that time out one by one, long
// after the interruption.
func TestRareFailuresAndOneInterruptionAreNotErratic(t *testing.T) {
	interruption := &fake{fault: func(ctx context.Context, call int) error {
		if call > 40 {
			return nil
		}
		return cmp.Or(dawdle(30*time.Second)(ctx), objstore.ErrUnavailable)
	}}
	for name, f := range map[string]*fake{"rare": everyNth(20, refuse), "interruption": interruption} {
		synctest.Test(t, func(t *testing.T) {
			b := probed(t, f, false)
			keepBusy(t, b)
			for range 60 {
				if s := after(time.Second, b); s.Failure != nil || s.Recovering {
					t.Fatalf("%s: %+v", name, s)
				}
			}
		})
	}
}

// TestLateTimeoutsAreNoRelapse has the calls of an outage of 20 s time out between successes.
func TestLateTimeoutsAreNoRelapse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := time.Now().Add(20 * time.Second)
		b := probed(t, &fake{fault: func(ctx context.Context, call int) error {
			if !time.Now().Before(end) {
				return nil
			}
			return cmp.Or(dawdle(time.Duration(call%2)*25*time.Second)(ctx), objstore.ErrUnavailable)
		}}, false)
		keepBusy(t, b)
		if s := after(time.Until(end)-time.Second, b); s.Failure == nil {
			t.Fatalf("in the outage: %+v", s)
		}
		if s := after(proofTime+3*probeEvery, b); s != (Status{Verified: true}) {
			t.Errorf("after the probation: %+v", s)
		}
	})
}

// TestImpatientCallersProveNoFault has reads that would succeed in time, but whose callers give up
// after 2 s. Clients do that, and so does a recovering node, which then asks its peers.
func TestImpatientCallersProveNoFault(t *testing.T) {
	type slow struct{}
	for _, outage := range []time.Duration{0, 2 * failAfter} {
		synctest.Test(t, func(t *testing.T) {
			f := &fake{denied: []kind{writes}, fault: func(ctx context.Context, _ int) error {
				if ctx.Value(slow{}) == nil {
					return nil
				}
				return dawdle(3 * time.Second)(ctx)
			}}
			b := probed(t, f, false)
			useOnce(t.Context(), b)
			time.Sleep(outage)
			f.deny()
			for range 30 {
				ctx, cancel := context.WithTimeout(context.WithValue(t.Context(), slow{}, true), 2*time.Second)
				_, _ = b.Stat(ctx, "a.x")
				cancel()
				time.Sleep(1100 * time.Millisecond)
			}
			if s := b.Status(); s.Failure != nil || s.Recovering {
				t.Errorf("after an outage of %v: %+v", outage, s)
			}
		})
	}
}
