package heal_test

import (
	"context"
	"iter"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/heal"
	"ursula/core/objstore"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

const day = 24 * time.Hour

// large lists each object with 50 GiB, so that a pass takes days.
type large struct{ objstore.Store }

func (l large) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for object, err := range l.Store.List(ctx, prefix) {
			if object.Size = 50 << 30; !yield(object, err) {
				return
			}
		}
	}
}

// checksumScan runs a new ChecksumScan for some time.
func (m *member) checksumScan(t *testing.T, files vfs.FS, d time.Duration) heal.ChecksumScanStats {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	p := heal.NewChecksumScan(heal.ChecksumScanOptions{Objects: large{m.disk}, Healer: m.Store, FS: files, File: "patrol.json", Log: slog.New(slog.DiscardHandler)})
	p.Run(ctx)
	return p.Stats()
}

func TestChecksumScanReadsEverythingWithinTwoWeeks(t *testing.T) {
	for name, schedule := range map[string]struct{ up, down time.Duration }{
		"always up": {30 * day, 0}, "daily restarts": {day, 0}, "by day only": {day / 3, 2 * day / 3}, "down for days": {2 * day, 2 * day},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const objects = 16
				a, files := newCluster(t, false, intact).members[0], faultfs.New()
				last, passes := make(map[string]time.Time), make(map[string]int)
				for number := range uint64(objects) {
					o := build(t, number+1, false)
					if err := a.Put(t.Context(), o.key, o.content); err != nil {
						t.Fatal(err)
					}
					last[o.key] = time.Now()
				}
				began := time.Now()
				var firstPass time.Duration
				a.disk.get = func(key string) error {
					if since := time.Since(last[key]); since > 14*day {
						t.Errorf("%s was not read for %v", key, since)
					} else if since > 0 {
						if passes[key]++; passes[key] == 1 {
							firstPass = time.Since(began)
						}
					}
					last[key] = time.Now()
					return nil
				}
				for time.Since(began) < 30*day {
					// Passes begin after whole days. A stop at that instant could interrupt a read,
					// which the next run would repeat.
					a.checksumScan(t, files, schedule.up+time.Millisecond)
					time.Sleep(schedule.down)
				}
				for key := range last {
					if n := passes[key]; n < 3 || n > 6 {
						t.Errorf("%s was read %d times in a month", key, n)
					}
				}
				if firstPass < 4*day {
					t.Errorf("the first pass was not spread out: it took %v", firstPass)
				}
			})
		})
	}
}

func TestChecksumScanHealsOrReports(t *testing.T) {
	for want, faults := range map[heal.Finding][]fault{heal.Intact: {in(3), intact}, heal.Lost: {in(3)}} {
		synctest.Test(t, func(t *testing.T) {
			c, files := newCluster(t, true, faults...), faultfs.New()
			if err := vfs.ReplaceFile(files, "patrol.json", []byte(`{"began":"2999-01-01T00:00:00Z","covered":"2999-01-01T00:00:00Z","done":true}`)); err != nil {
				t.Fatal(err)
			}
			a := c.members[0]
			s := a.checksumScan(t, files, time.Hour)
			if a.finding(c.key) != want || a.has(t, c.key, c.content) != (want == heal.Intact) || s.Left != 0 || s.Read == 0 || s.Age != 3600 {
				t.Errorf("finding %d, want %d: %+v", a.finding(c.key), want, s)
			}
		})
	}
}

func TestChecksumScanPassesAnUnreadableObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, intact)
		a, next := c.members[0], build(t, 2, false)
		if err := a.Put(t.Context(), next.key, in(0)(next.content)); err != nil {
			t.Fatal(err)
		}
		a.disk.get = func(key string) error {
			if key == c.key {
				return objstore.ErrUnavailable
			}
			return nil
		}
		if s := a.checksumScan(t, faultfs.New(), day); s.Unreadable != 1 || a.finding(c.key) != heal.Intact || a.finding(next.key) != heal.Lost {
			t.Errorf("findings %d and %d: %+v", a.finding(c.key), a.finding(next.key), s)
		}
	})
}

func TestCheckNowHealsOrLists(t *testing.T) {
	for healed, faults := range [][]fault{{in(3)}, {in(3), intact}} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, true, faults...)
			a, all := c.members[0], func(string) bool { return true }
			p := heal.NewChecksumScan(heal.ChecksumScanOptions{Objects: a.disk, Healer: a.Store})
			finish := func(run string) heal.Pass {
				if p.CheckNow(run, all, nil).Done {
					t.Errorf("run %s was answered by an earlier pass", run)
				}
				time.Sleep(time.Second)
				return p.CheckNow(run, all, nil)
			}
			if s := finish("a"); !s.Done || s.Read != 1 || s.Healed != healed || len(s.Unhealed) != 1-healed || a.has(t, c.key, c.content) != (healed == 1) {
				t.Errorf("first pass: %+v", s)
			}
			if s := finish("b"); !s.Done || s.Healed != 0 || len(s.Unhealed) != 1-healed {
				t.Errorf("second pass: %+v", s)
			}
		})
	}
}
