package sim

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/integration/lib/wire"
)

// tenantPatience is how long a healthy cluster may take for background work: several passes of
// retention.
const tenantPatience = 150 * time.Second

// eventually polls a condition, which may also fail the check at once.
func eventually(ctx context.Context, what string, holds func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, tenantPatience)
	defer cancel()
	for {
		if ok, err := holds(); ok || err != nil {
			return err
		}
		if !sleep(ctx, time.Second) {
			return fmt.Errorf("this never holds: %s", what)
		}
	}
}

// inTurn returns the first error of some steps, and does not take the rest.
func inTurn(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// until returns a step that polls a condition.
func until(ctx context.Context, what string, holds func() bool) func() error {
	return func() error { return eventually(ctx, what, func() (bool, error) { return holds(), nil }) }
}

// change returns a step that changes some settings. It keeps the others, as the seed has drawn
// them.
func (t *tenant) change(ctx context.Context, patch map[string]any) func() error {
	return until(ctx, "the settings change", func() bool {
		settings := t.draw()
		maps.Copy(settings, t.settings)
		maps.Copy(settings, patch)
		return t.configure(settings)
	})
}

func (t *tenant) audit(ctx context.Context) error {
	time.Sleep(calm) // so that no late request changes the settings
	return inTurn(
		t.change(ctx, map[string]any{"compact_state": true, "max_bytes": nil, "max_streams": nil, "ttl_seconds": 3600}),
		func() error { return t.auditWakes(ctx) },
		func() error { return t.checkRows("state") },
		func() error { return t.auditQuota(ctx) },
	)
}

// auditWakes checks that pending work has a wake, and another one after a lost claim. Meanwhile
// retention must bring the stream down to keep_bytes and the size of its fold.
func (t *tenant) auditWakes(ctx context.Context) error {
	var from string
	wakes := map[int]int{} // by generation
	return inTurn(
		t.change(ctx, map[string]any{"keep_bytes": 2000}),
		func() error {
			return eventually(ctx, "the subscription is idle", func() (bool, error) { return t.work(true) })
		},
		until(ctx, "the wake stream answers", func() bool {
			reply, ok := t.try(http.MethodHead, tenantRoot+"wakes", nil)
			from = reply.Next()
			return ok
		}),
		func() error {
			seq := t.seq
			return eventually(ctx, "appends succeed", func() (bool, error) { return t.seq > seq+1, t.append(150) })
		},
		until(ctx, "an unclaimed wake is written twice", func() bool {
			var events []struct{ Generation int }
			if reply, ok := t.try(http.MethodGet, tenantRoot+"wakes?offset="+from, nil); ok && json.Unmarshal(reply.Body, &events) == nil {
				from = reply.Next()
			}
			for _, e := range events {
				wakes[e.Generation]++
			}
			return slices.Max(append(slices.Collect(maps.Values(wakes)), 0)) > 1
		}),
		until(ctx, "the stream is trimmed", func() bool { return t.isTrimmed(tenantRoot+"state", 2000) }),
		t.checkFolds,
		func() error {
			t.Count(tenantPrefix+checkedWake, 1)
			return eventually(ctx, "the work is done", func() (bool, error) { return t.work(true) })
		},
	)
}

// largestFold is more than the 60 rows of a tenant's stream take.
const largestFold = 6000

// isTrimmed reports whether a State stream has a fold, and no more bytes than retention allows.
func (t *tenant) isTrimmed(path string, keep int64) bool {
	reply, ok := t.try(http.MethodHead, path, nil)
	return ok && position(reply, "Compacted") > 0 && position(reply, "Next")-position(reply, "Retained") <= keep+keep/8+largestFold
}

// auditQuota checks that the folds of empty forks do not take a bucket far past its quota.
func (t *tenant) auditQuota(ctx context.Context) error {
	const forks = 12
	var usage struct {
		Bytes         int64
		MetadataBytes int64 `json:"metadata_bytes"`
	}
	measure := until(ctx, "the bucket answers", func() bool {
		reply, ok := t.try(http.MethodGet, tenantBucket, nil)
		return ok && json.Unmarshal(reply.Body, &usage) == nil
	})
	if err := inTurn(
		t.change(ctx, map[string]any{"keep_bytes": nil}),
		until(ctx, "a stream is created", func() bool { return t.create(tenantRoot+"source", t.changes("source", 200, 0)) }),
		until(ctx, "it is folded", func() bool { return t.isTrimmed(tenantRoot+"source", 1<<20) }),
		func() error { time.Sleep(5 * time.Second); return nil }, // and so are the earlier forks
		measure,
	); err != nil {
		return err
	}
	quota := usage.Bytes + usage.MetadataBytes + 100
	err := t.change(ctx, map[string]any{"max_bytes": quota, "keep_bytes": pick[any](t.random, nil, 2000)})()
	time.Sleep(3 * time.Second)
	for i := range forks {
		t.create(fmt.Sprint(tenantRoot, "empty/", i), nil, wire.Field{Name: "Stream-Forked-From", Value: "source"})
	}
	time.Sleep(8 * time.Second)
	if err = cmp.Or(err, measure()); err != nil {
		return err
	}
	limit := quota + largestFold // an earlier fork may have had room before the quota
	if t.settings["keep_bytes"] != nil {
		// Retention makes room, which requests and leaders may use at the same time.
		limit += forks * largestFold / 2
	}
	if usage.Bytes > limit {
		return fmt.Errorf("the bucket stores %d bytes", usage.Bytes)
	}
	t.Count(tenantPrefix+checkedQuota, 1)
	return nil
}

// outliveDamage hides the objects with the fold of a trimmed stream. The streams beside it must
// still be folded and trimmed, and the stream must be whole when the objects are back. No other
// client may run, because objects are shared.
func (t *tenant) outliveDamage(ctx context.Context) error {
	if !t.ready || !t.Nodes()[0].Config.Cold.Store.Shared() || t.Plan.Config.Cold.CacheBytes > 0 || !t.uses(tenantPrefix+checkedDamage, 2) {
		return nil
	}
	t.load.serve(t.Nodes()) // edges would need the tables in those objects
	const damaged = tenantRoot + "state"
	var lost []string
	if err := inTurn(
		t.change(ctx, map[string]any{"max_bytes": nil, "keep_bytes": 2000}),
		until(ctx, "the fold is in the store", func() bool {
			lost = t.objectsWith(ctx, "tenant/state")
			return len(lost) > 0 && sleep(ctx, t.Plan.Config.Cold.Interval+5*time.Second)
		}),
	); err != nil {
		return err
	}
	for _, s := range t.Nodes() { // so that no memory has the fold
		s.Stop()
	}
	lost = t.objectsWith(ctx, "tenant/state")
	restore := t.AddStoreFault(func(r StoreRequest) StoreFault { return StoreFault{Missing: !r.Write && slices.Contains(lost, r.Key)} })
	defer restore()
	seq, healthy := t.seq, []string{"a", "b", "c", "x", "y", "z"}
	everyHealthy := func(holds func(path string) bool) func() bool {
		return func() bool {
			return !slices.ContainsFunc(healthy, func(name string) bool { return !holds(tenantRoot + name) })
		}
	}
	return inTurn(
		func() error { return t.Start(ctx) },
		func() error {
			return eventually(ctx, "appends succeed", func() (bool, error) { return t.seq > seq, t.append(200) })
		},
		until(ctx, "streams are created", everyHealthy(func(path string) bool { return t.create(path, t.changes(strings.TrimPrefix(path, tenantRoot), 200, 0)) })),
		until(ctx, "healthy streams are folded and trimmed", everyHealthy(func(path string) bool { return t.isTrimmed(path, 2000) })),
		func() error {
			if reply, _ := t.try(http.MethodGet, damaged+"?offset=-1", nil); reply.Status == http.StatusInternalServerError {
				t.Count(tenantPrefix+checkedDamage, 1)
			}
			err := t.checkRows("state")
			restore()
			return err
		},
		until(ctx, "the damaged stream is trimmed again", func() bool { return t.isTrimmed(damaged, 2000) }),
		func() error { return t.checkRows("state") },
	)
}

// objectsWith returns the keys of the objects that have bytes of a stream or its fold.
func (t *tenant) objectsWith(ctx context.Context, name string) (keys []string) {
	t.stores.mu.Lock()
	stores := slices.Collect(maps.Values(t.stores.byURL))
	t.stores.mu.Unlock()
	for _, store := range stores {
		for object, err := range store.List(ctx, "") {
			id, ok := coldobject.ParseKey(object.Key)
			if err != nil || !ok {
				continue
			}
			index, err := coldobject.ReadIndex(ctx, objstore.Source{Store: store, Key: object.Key}, id, object.Size)
			if err == nil && slices.ContainsFunc(index.Entries(), func(e coldobject.Entry) bool { return strings.HasPrefix(string(e.Name), name) }) {
				keys = append(keys, object.Key)
			}
		}
	}
	return keys
}
