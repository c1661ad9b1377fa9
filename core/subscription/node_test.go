package subscription_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/feed"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

// lasting is an object store that outlasts its nodes.
type lasting struct{ objstore.Conditional }

// Close implements node.Objects.
func (lasting) Close() {}

// site is a manager on a real node, with the subscription "s" to "jobs/*".
type site struct {
	*subscription.Manager
	t       testing.TB
	node    *node.Node
	options node.Options
	limits  subscription.Limits
}

func newSite(t testing.TB, disk vfs.FS, dir string, limits subscription.Limits) *site {
	store, err := dirstore.Open(dirstore.Options{FS: disk, Dir: dir + "/store"})
	s := &site{t: t, limits: limits, options: node.Options{
		FS:              disk,
		Dir:             dir + "/data",
		Engine:          node.RaftWAL,
		Groups:          3,
		Shards:          1,
		SegmentBytes:    1 << 20,
		Watermarks:      cold.Watermarks{Flush: 4 << 20, Evict: 8 << 20, Reject: 256 << 20},
		Objects:         func() (node.Objects, error) { return lasting{store}, nil },
		CheckpointEvery: 10 * time.Second,
		OnFatal:         func(err error) { t.Errorf("fatal: %v", err) },
	}}
	s.check(err)
	s.open()
	_, err = s.node.Create(t.Context(), &stream.Command{Name: "v1/wakes", ContentType: "application/json", Expiry: stream.Forever()})
	s.check(err)
	_, _, err = s.Create(t.Context(), "s", subscriptiontest.BaseURL, pullTo("wakes", "jobs/*"))
	s.check(err)
	return s
}

func (s *site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) open() {
	changes, o := feed.New(feed.Options{}), s.options
	o.Publish = changes.Publish
	var err error
	s.node, err = node.Open(s.t.Context(), o)
	s.check(err)
	s.Manager, err = subscription.Open(s.node.Metadata(), s.node.Streams(),
		subscription.Options{Sender: subscriptiontest.NewEndpoint(), Feed: changes, Limits: s.limits})
	s.check(err)
	s.check(s.Reload(s.t.Context()))
}

func (s *site) close() {
	s.Close()
	s.check(s.node.Close())
}

// add creates the closed streams of jobs [from, to).
func (s *site) add(from, to int) {
	var writers sync.WaitGroup
	const count = 100
	for first := range count {
		writers.Go(func() {
			for i := from + first; i < to; i += count {
				c := &stream.Command{Name: stream.Name("v1/" + subscriptiontest.JobPath(i)), Data: []byte("x"), Close: true, Expiry: stream.Forever()}
				if _, err := s.node.Create(s.t.Context(), c); err != nil {
					s.t.Error(err)
				}
			}
		})
	}
	writers.Wait()
}

// work acknowledges all that one claim shows, and returns how many streams were pending.
func (s *site) work() (pending int) {
	c, err := s.Claim(s.t.Context(), "s", "worker", subscription.Terms{})
	if errors.Is(err, wake.ErrNoPending) {
		return 0
	}
	s.check(err)
	var acks []subscription.Ack
	for _, view := range c.Streams {
		if view.Pending {
			acks = append(acks, subscription.Ack{Stream: view.Path, Offset: view.Tail})
		}
	}
	_, err = s.Ack(s.t.Context(), "s", subscriptiontest.ReportOf(c, true, acks...))
	s.check(err)
	return len(acks)
}

// The end of a lease cannot be committed, and is tried again and again. That must leave the
// journal's reserve to deletions.
func TestRetriesWriteNothingToAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		s := newSite(t, disk, "node", subscription.Limits{})
		defer s.close()
		defer disk.SetFree(-1)
		s.add(0, 1)
		time.Sleep(time.Second)
		_, err := s.Claim(t.Context(), "s", "worker", subscription.Terms{})
		s.check(err)
		_, err = s.node.Create(t.Context(), &stream.Command{Name: "v1/filler", Expiry: stream.Forever()})
		s.check(err)
		disk.SetFree(0)
		for size := 64 << 10; size > 0; synctest.Wait() {
			c := &stream.Command{Name: "v1/filler", ContentType: stream.DefaultContentType, Data: make([]byte, size)}
			if _, err := s.node.Append(t.Context(), c); err != nil {
				size /= 2
			}
		}
		time.Sleep(time.Minute)
		before := s.node.Stats().Journal.Records
		time.Sleep(5 * time.Minute)
		if written := s.node.Stats().Journal.Records - before; written > 0 || s.Stats().Failed != 1 {
			t.Errorf("%d records were written; %+v", written, s.Stats())
		}
		disk.SetFree(-1)
		time.Sleep(time.Minute)
		if pending := s.work(); pending != 1 {
			t.Errorf("%d jobs are pending once there is space, want 1", pending)
		}
	})
}

func TestFinishedStreamsStayFinishedAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, faultfs.New(), "first", subscription.Limits{Links: 200})
		defer s.close()
		wantPending := func(when string, want int) {
			t.Helper()
			got := 0
			for n := 1; n > 0; got += n {
				time.Sleep(time.Second)
				n = s.work()
			}
			if got != want {
				t.Fatalf("%s: %d jobs are pending, want %d", when, got, want)
			}
		}
		s.add(0, 1000) // more than a page of each group
		wantPending("at first", 1000)
		s.close()
		s.open()
		s.add(1000, 1010)
		wantPending("after a restart", 10)

		time.Sleep(time.Minute) // for a checkpoint
		s.close()
		s.options.Dir = "second"
		store, _ := s.options.Objects()
		_, err := restore.Restore(t.Context(), store.(lasting), restore.Options{Node: s.options})
		s.check(err)
		s.open()
		wantPending("after a restore", 0)
		s.add(1010, 1300)
		wantPending("with new incarnations", 290)
	})
}

// BenchmarkJobs creates, claims and acknowledges one stream for each job, 1,000 at a time, on a
// standalone node with a disk. It logs the cost of each fifth of the run. Use -benchtime=200000x.
func BenchmarkJobs(b *testing.B) {
	s := newSite(b, vfs.OS{}, b.TempDir(), subscription.Limits{})
	defer s.close()
	created, done, begin, working := 0, 0, time.Now(), time.Duration(0)
	for ; created < b.N; created += 1000 {
		s.add(created, created+1000)
		claimed := time.Now()
		for done < created+1000 {
			done += s.work()
		}
		if working += time.Since(claimed); b.N >= 5000 && done%(b.N/5) == 0 {
			b.Logf("%s; %v for a job, %v of that to claim and acknowledge", s.size(done), time.Since(begin)/time.Duration(b.N/5), working/time.Duration(b.N/5))
			begin, working = time.Now(), 0
		}
	}
	b.StopTimer()
	begin = time.Now()
	_, _, err := s.Create(b.Context(), "late", subscriptiontest.BaseURL, pullTo("wakes", "jobs/*"))
	s.check(err)
	b.ReportMetric(float64(time.Since(begin).Nanoseconds())/float64(created), "ns/listed")
	if done != created {
		b.Errorf("%d of %d jobs were pending", done, created)
	}
}

// size describes what the subscription stores.
func (s *site) size(jobs int) string {
	entries, bytes := 0, 0
	s.check(s.node.Metadata().List(s.t.Context(), subscription.Home("s"), "", func(key string, value []byte, _ uint64) bool {
		if stream.HomeOf(key) == subscription.Home("s") {
			entries, bytes = entries+1, bytes+len(key)+len(value)
		}
		return true
	}))
	return fmt.Sprintf("%d jobs: %d entries of %d bytes", jobs, entries, bytes)
}
