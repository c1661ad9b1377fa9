package restore_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
)

// beatless is a store that refuses heartbeats while it is full.
type beatless struct {
	shared
	full *atomic.Bool
}

func (s beatless) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	if key == "heartbeat.json" && s.full.Load() {
		return "", objstore.ErrUnavailable
	}
	return s.shared.Create(ctx, key, parts...)
}

func (s beatless) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	if key == "heartbeat.json" && s.full.Load() {
		return "", objstore.ErrUnavailable
	}
	return s.shared.Replace(ctx, key, old, parts...)
}

func TestRootsShowAClusterWithoutHeartbeats(t *testing.T) {
	for _, variant := range []string{"late root", "no heartbeat ever", "root during the wait", "stopped", "crashed long ago"} {
		t.Run(variant, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, full := newShared(t), new(atomic.Bool)
				full.Store(variant == "no heartbeat ever")
				n := open(t, shared{beatless{s, full}}.options(t, faultfs.New()))
				fill(t, n)
				full.Store(true)
				write := func() { add(t, n, 0, ", more"); backUp(t, n, "b") }
				o := restore.Options{Node: s.options(t, faultfs.New())}
				if variant == "root during the wait" {
					o.Waiting = func(time.Duration) { write() }
				} else {
					time.Sleep(time.Minute)
					write()
				}
				if got := n.Cold().Heartbeat.Failing(); got != (o.Waiting == nil) {
					t.Errorf("the heartbeat is reported as failing: %v", got)
				}
				var want error
				switch variant {
				case "stopped":
					if err := n.Shutdown(t.Context()); err != nil {
						t.Fatal(err)
					}
				case "crashed long ago":
					closeNode(t, n)
					time.Sleep(6 * time.Minute)
				default:
					defer closeNode(t, n)
					want = restore.ErrAlive
				}
				if _, err := restore.Restore(t.Context(), s, o); !errors.Is(err, want) {
					t.Fatalf("restore: %v, want %v", err, want)
				}
				if want == nil { // the claims of a restore are no sign of life
					restoredAgain := restore.Options{Node: s.options(t, faultfs.New())}
					if _, err := restore.Restore(t.Context(), s, restoredAgain); err != nil {
						t.Errorf("second restore: %v", err)
					}
				} else if variant != "root during the wait" {
					if _, err := restore.Retire(t.Context(), s, nil); !errors.Is(err, want) {
						t.Errorf("retire: %v, want %v", err, want)
					}
				}
			})
		})
	}
}
