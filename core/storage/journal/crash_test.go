package journal_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"ursula/core/storage/journal"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

// history is what a test knows of one journal: per group, all payloads that
// were appended, in order, and how many at the front were released.
type history struct {
	mu       sync.Mutex
	appended map[uint32][]string
	released map[uint32]int
	inFlight map[uint32][]string
	places   map[uint32][]journal.Position
	crashes  []crash
}

// crash is a disk after a power cut and what must be found on it.
type crash struct {
	fsys     *faultfs.FS
	after    string
	acked    map[uint32][]string
	released map[uint32]int
	inFlight map[uint32][]string
}

func newHistory() *history {
	return &history{appended: map[uint32][]string{}, released: map[uint32]int{}, places: map[uint32][]journal.Position{}}
}

// crashHere keeps a clone of the disk with what was acknowledged until now.
func (h *history) crashHere(fsys *faultfs.FS, rng *rand.Rand, after string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := crash{fsys: fsys.CrashClone(rng), after: after, acked: map[uint32][]string{}, released: map[uint32]int{}, inFlight: h.inFlight}
	for g, all := range h.appended {
		c.acked[g] = slices.Clip(all)
		c.released[g] = h.released[g]
	}
	h.crashes = append(h.crashes, c)
}

// append writes one batch and notes it, first as perhaps, then as certain.
func (h *history) append(t *testing.T, j *journal.Journal, shard int, records []journal.Record) {
	t.Helper()
	flight := map[uint32][]string{}
	for _, r := range records {
		flight[r.Group] = append(flight[r.Group], string(r.Payload))
	}
	h.mu.Lock()
	h.inFlight = flight
	h.mu.Unlock()
	positions, err := j.Writer(shard).Append(records)
	must(t, err)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.inFlight = nil
	for n, r := range records {
		h.appended[r.Group] = append(h.appended[r.Group], string(r.Payload))
		h.places[r.Group] = append(h.places[r.Group], positions[n])
	}
}

// release gives up a group's records but the newest few.
func (h *history) release(j *journal.Journal, group uint32, keep int) {
	h.mu.Lock()
	from, to := h.released[group], max(h.released[group], len(h.appended[group])-keep)
	h.released[group] = to
	places := h.places[group][from:to]
	h.mu.Unlock()
	j.Release(places...)
}

// check opens the crashed disk and compares: of each group a suffix of what was
// appended, with everything that was not released, then all of what was in
// flight or nothing.
func (c crash) check(t *testing.T) (found map[uint32][]string) {
	t.Helper()
	j, found := openAndCollect(t, c.fsys, 2)
	must(t, j.Close())
	flown, grounded := 0, 0
	for g, acked := range c.acked {
		got := found[g]
		if flight := c.inFlight[g]; len(flight) > 0 && hasSuffix(got, flight) {
			got = got[:len(got)-len(flight)]
			flown++
		} else if len(flight) > 0 {
			grounded++
		}
		if !hasSuffix(acked, got) || len(got) < len(acked)-c.released[g] {
			t.Fatalf("crash after %s: group %d has %q, want the end of %q, %d released",
				c.after, g, got, acked, c.released[g])
		}
	}
	if flown > 0 && grounded > 0 {
		t.Fatalf("crash after %s: one Append was torn apart", c.after)
	}
	return found
}

func hasSuffix(all, end []string) bool {
	return len(end) <= len(all) && slices.Equal(all[len(all)-len(end):], end)
}

func openAndCollect(t *testing.T, fsys *faultfs.FS, shards int) (*journal.Journal, map[uint32][]string) {
	t.Helper()
	found := map[uint32][]string{}
	j, err := journal.Open(options(fsys, shards), func(r journal.Record, _ journal.Position) ([]journal.Position, error) {
		found[r.Group] = append(found[r.Group], string(r.Payload))
		return nil, nil
	})
	must(t, err)
	return j, found
}

// workload appends batches over several groups and releases on the way, so
// that segments roll and go. The number of shards must divide 6.
func workload(t *testing.T, fsys *faultfs.FS, h *history, rng *rand.Rand, shards, rounds int) {
	t.Helper()
	j, _ := openAndCollect(t, fsys, shards)
	for range rounds {
		shard := rng.IntN(shards)
		var records []journal.Record
		for range 1 + rng.IntN(4) {
			group := uint32(shard + shards*rng.IntN(6/shards))
			payload := fmt.Sprintf("%d/%x/%0*d", group, rng.Uint64(), rng.IntN(900), 0)
			records = append(records, journal.Record{Group: group, Kind: 1, Payload: []byte(payload)})
		}
		h.append(t, j, shard, records)
		if rng.IntN(4) == 0 {
			h.release(j, records[0].Group, rng.IntN(3))
		}
	}
	must(t, j.Close())
}

func TestCrashAfterEveryOperation(t *testing.T) {
	testtier.Slow(t)
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 1))
			crashes := crashEverywhere(t, faultfs.New(), newHistory(), rng, 2, 60, 1)
			if len(crashes) < 150 {
				t.Fatalf("only %d crashes: the workload touches too little", len(crashes))
			}
			for n, c := range crashes {
				// The check recovers its disk, so the second run gets a copy as the crash left it.
				crashed := c.fsys.KillClone()
				found := c.check(t)
				if n%5 == 0 {
					goOnAndCrashAgain(t, crashed, found, rng)
				}
			}
		})
	}
}

// crashEverywhere runs a workload and crashes after every nth operation.
func crashEverywhere(t *testing.T, fsys *faultfs.FS, h *history, rng *rand.Rand, shards, rounds, nth int) []crash {
	t.Helper()
	var mu sync.Mutex
	operations, dice := 0, rand.New(rand.NewPCG(rng.Uint64(), 2))
	fsys.Observe(func(op faultfs.Op, name string) {
		mu.Lock()
		defer mu.Unlock()
		operations++
		if operations%nth == 0 {
			h.crashHere(fsys, dice, fmt.Sprintf("operation %d, %s %s", operations, op, name))
		}
	})
	workload(t, fsys, h, rng, shards, rounds)
	fsys.Observe(nil)
	return h.crashes
}

// goOnAndCrashAgain writes on a disk that has crashed once: recovery itself
// runs into the second crash as well, and so does a change of the number of shards.
func goOnAndCrashAgain(t *testing.T, fsys *faultfs.FS, found map[uint32][]string, rng *rand.Rand) {
	t.Helper()
	h := newHistory()
	for g, all := range found {
		h.appended[g] = all
		// These records are from an earlier run, and are never released here.
		h.places[g] = make([]journal.Position, len(all))
	}
	for _, c := range crashEverywhere(t, fsys, h, rng, 1+rng.IntN(3), 4, 3) {
		c.check(t)
	}
}

// A failed sync leaves pages that the next process can read, and that are not on the disk. Each
// sync of a workload fails in turn: those of headers, frames, seals and trims. So does each sync of
// the next start. What a start has replayed at last must survive a power loss.
func TestRestartAfterAFailedSync(t *testing.T) {
	t.Run("the pages stay cached", func(t *testing.T) { restartAfterFailedSyncs(t, 0, func(*faultfs.FS) {}) })
	t.Run("one page is written and the others are evicted", func(t *testing.T) {
		restartAfterFailedSyncs(t, faultfs.PageSize, (*faultfs.FS).Evict)
	})
}

// restartAfterFailedSyncs lets each failing sync write so many bytes, and calls between before the
// last start.
func restartAfterFailedSyncs(t *testing.T, written int, between func(*faultfs.FS)) {
	// With the first size a frame crosses a page, and with the second one a seal does.
	for _, size := range []int{5000, faultfs.PageSize - 64 - 32 - 16 - 8} {
		for first, met := 1, true; met; first++ {
			var failed *faultfs.FS
			var acked int
			synctest.Test(t, func(t *testing.T) { failed, acked, met = failSync(t, faultfs.New(), first, written, size, 3) })
			for second, again := 1, true; again; second++ {
				synctest.Test(t, func(t *testing.T) {
					var disk *faultfs.FS
					disk, _, again = failSync(t, failed.KillClone(), second, written, 0, 0)
					between(disk)
					j, replayed := openAndCollect(t, disk, 1)
					must(t, j.Close())
					j, kept := openAndCollect(t, disk.CrashClone(rand.New(rand.NewPCG(1, 1))), 1)
					must(t, j.Close())
					if len(replayed[1]) < acked || !slices.Equal(kept[1], replayed[1]) {
						t.Fatalf("records of %d bytes, syncs %d and %d fail: %d acknowledged, %d replayed, %d on the disk",
							size, first, second, acked, len(replayed[1]), len(kept[1]))
					}
				})
			}
		}
	}
}

// A frame whose sync failed may have the new copies of records. The next start releases the old
// ones, and removes their segment.
func TestOlderCopiesOutliveAFailedSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys, vote := faultfs.New(), []journal.Record{record(1, strings.Repeat("v", 5000))}
		j := open(t, fsys, 1)
		_, err := j.Writer(0).Append(vote)
		must(t, errors.Join(err, j.Roll()))
		synctest.Wait()
		fsys.Inject(faultfs.Rule{Op: faultfs.OpSync, Err: errBroken})
		if _, err := j.Writer(0).Append(vote); !errors.Is(err, errBroken) {
			t.Fatalf("Append: %v", err)
		}
		must(t, j.Close())
		fsys.ClearRules()

		var copies []journal.Position
		j, err = journal.Open(options(fsys, 1), func(_ journal.Record, p journal.Position) ([]journal.Position, error) {
			copies = append(copies, p)
			return copies[:len(copies)-1], nil
		})
		must(t, err)
		must(t, j.Close())
		j, found := openAndCollect(t, fsys.CrashClone(rand.New(rand.NewPCG(1, 1))), 1)
		must(t, j.Close())
		if len(copies) != 2 || len(found[1]) != 1 {
			t.Errorf("%d copies were replayed, and %d are on the disk", len(copies), len(found[1]))
		}
	})
}

// failSync runs a process that appends records, and whose nth sync fails. It returns what the next
// process finds.
func failSync(t *testing.T, fsys *faultfs.FS, nth, written, size, records int) (after *faultfs.FS, acked int, met bool) {
	fsys.Inject(faultfs.Rule{Op: faultfs.OpSync, Nth: nth, Short: written, Err: errBroken})
	j, err := journal.Open(options(fsys, 1), ignore)
	if err == nil {
		for synctest.Wait(); err == nil && acked < records; synctest.Wait() {
			if _, err = j.Writer(0).Append([]journal.Record{record(1, strings.Repeat("x", size))}); err == nil {
				acked++
				err = j.Roll()
			}
		}
		err = errors.Join(err, j.Close())
	}
	if err != nil && !errors.Is(err, errBroken) {
		t.Fatal(err)
	}
	return fsys.KillClone(), acked, fsys.Faults() > 0
}

// A killed process may leave a frame or a seal that is readable but not synced. If a change that
// recovery bases on it survived a power loss alone, the next recovery would report damage.
func TestPowerLossDuringRecoveryFromAKill(t *testing.T) {
	testtier.Slow(t)
	fsys, rng, before := faultfs.New(), rand.New(rand.NewPCG(1, 1)), newHistory()
	var mu sync.Mutex
	var kills []*faultfs.FS
	fsys.Observe(func(op faultfs.Op, file string) {
		mu.Lock()
		defer mu.Unlock()
		if op == faultfs.OpWrite && strings.HasSuffix(file, ".seg") {
			kills = append(kills, fsys.KillClone())
		}
	})
	workload(t, fsys, before, rng, 2, 30)
	for _, killed := range kills {
		h := newHistory()
		killed.Observe(func(op faultfs.Op, _ string) {
			for range 4 {
				h.crashHere(killed, rng, fmt.Sprint(op))
			}
		})
		j, _ := openAndCollect(t, killed, 2)
		must(t, j.Close())
		for _, c := range h.crashes {
			j, _ := openAndCollect(t, c.fsys, 2)
			must(t, j.Close())
		}
	}
}
