package manifest_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// TestHeartbeatsOfTwoLeaders lets a leader of group 0 write on after another one has begun.
func TestHeartbeatsOfTwoLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := openStore(t)
		first, second := manifest.NewHeartbeatWriter(b, store), manifest.NewHeartbeatWriter(b, store)
		write := func(w *manifest.HeartbeatWriter, term uint64, groups ...manifest.GroupStatus) error {
			asked := time.Now()
			time.Sleep(time.Second)
			return w.Write(t.Context(), term, groups, asked)
		}
		for range 2 {
			if err := write(first, 1, manifest.GroupStatus{Term: 1, Applied: 7}, manifest.GroupStatus{Term: 1, Applied: 8}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(9 * time.Second)
		if err := write(second, 2, manifest.GroupStatus{}, manifest.GroupStatus{Term: 2, Applied: 9}); err != nil {
			t.Fatal(err)
		}
		if err := write(first, 1, manifest.GroupStatus{Term: 1, Applied: 7}, manifest.GroupStatus{}); !errors.Is(err, manifest.ErrFenced) {
			t.Errorf("the earlier leader: %v", err)
		}
		h, age, err := manifest.ReadHeartbeat(t.Context(), b)
		if err != nil || h.Term != 2 || age != time.Second {
			t.Fatalf("heartbeat is %+v of %v, %v", h, age, err)
		}
		// Nobody confirmed group 0 again: what was known of it has aged.
		if g := h.Groups[0]; g.Applied != 7 || g.Age != 11_000 {
			t.Errorf("group 0: %+v", g)
		}
		if g := h.Groups[1]; g.Applied != 9 || g.Age != 1000 {
			t.Errorf("group 1: %+v", g)
		}
	})
}

// deaf is an object store whose answers to writes are lost.
type deaf struct{ objstore.Conditional }

func (d deaf) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	_, _ = d.Conditional.Create(ctx, key, parts...)
	return "", objstore.ErrUnavailable
}

func (d deaf) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	_, _ = d.Conditional.Replace(ctx, key, old, parts...)
	return "", objstore.ErrUnavailable
}

func TestAHeartbeatWhoseAnswerIsLost(t *testing.T) {
	w := manifest.NewHeartbeatWriter(deaf{openStore(t)}, store)
	for range 2 {
		if err := w.Write(t.Context(), 1, []manifest.GroupStatus{{Term: 1}}, time.Now()); err != nil {
			t.Fatal(err)
		}
	}
}
