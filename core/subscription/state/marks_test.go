package state_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

func TestFinishedStreamsAreNeverWokenAgain(t *testing.T) {
	subscriptiontest.InJobs(t, subscription.Limits{Links: 50}, func(j *subscriptiontest.Jobs) {
		j.Pool("s", "jobs/*")
		for _, upset := range []func(){
			func() { j.Restart(time.Second) },
			j.Feed.Restored,
			func() {
				for _, elsewhere := range [][]string{{"sub/s"}, nil} {
					j.Metadata.Hide(elsewhere...)
					j.Check(j.Reload(t.Context()))
					synctest.Wait()
				}
			},
			func() { j.Streams.Close(subscriptiontest.JobPath(0)) }, // a repeated report
		} {
			j.Add(400)
			j.WantFailure(wake.StreamLimit)
			j.Drain()
			events := subscriptiontest.WakeEvents(j.World)
			upset()
			if subscriptiontest.WakeEvents(j.World) != events || j.Work() {
				t.Error("woken without work")
			}
			j.WantFailure("")
			j.WantDoneOnce(j.Created)
		}
		j.Streams.Delete(subscriptiontest.JobPath(3))
		j.Streams.Write(subscriptiontest.JobPath(3), "x")
		if j.Drain(); j.Done[subscriptiontest.JobPath(3)] != 2 {
			t.Error("a new stream with the name of a finished one is not pending")
		}
		j.Check(j.Delete(t.Context(), "s"))
		if left := j.Metadata.Keys("finished/"); len(left) > 0 {
			t.Errorf("a deleted subscription leaves %q", left)
		}
	})
}

// The subscription is never idle: jobs arrive during each lease, and in all more than it could keep
// as dirty streams.
func TestAJobCostsTheSameHoweverManyAreFinished(t *testing.T) {
	subscriptiontest.InJobs(t, subscription.Limits{}, func(j *subscriptiontest.Jobs) {
		j.Pool("s", "jobs/*")
		const batch = 600
		j.Add(batch)
		var lists atomic.Int64
		j.Streams.Fail(func(operation, _ string) error {
			if operation == "each" {
				lists.Add(1)
			}
			return nil
		})
		for range 20 {
			synctest.Wait()
			shown, c := j.Streams.Shown(), j.MustClaim("s", "worker")
			j.Add(batch)
			synctest.Wait()
			j.Record(c.Streams)
			j.Finish("s", c)
			if shown = j.Streams.Shown() - shown; shown > 15*batch || len(j.Metadata.Keys("link/")) > 3*batch {
				t.Fatalf("after %d jobs: %d streams read, %d links", j.Created, shown, len(j.Metadata.Keys("link/")))
			}
		}
		j.Drain()
		j.WantDoneOnce(j.Created)
		if blocks := len(j.Metadata.Keys("finished/")); lists.Load() > 0 || blocks > 1+j.Created/wake.BlockBits {
			t.Errorf("%d listings, %d blocks", lists.Load(), blocks)
		}
	})
}

func TestAListingGoesOnInStepsAfterARestart(t *testing.T) {
	subscriptiontest.InJobs(t, subscription.Limits{Links: 1000}, func(j *subscriptiontest.Jobs) {
		j.Add(5000) // before the subscription, so they are finished
		j.Pool("s", "jobs/*")
		j.Close()
		j.Add(3000)
		shown := j.Streams.Shown()
		j.Start()
		j.WantFailure(wake.StreamLimit)
		j.Drain()
		j.WantDoneOnce(3000)
		j.WantFailure("")
		if shown = j.Streams.Shown() - shown; shown > 5*j.Created {
			t.Errorf("%d streams were read", shown)
		}
	})
}

func TestAnAckSaysThatStreamsWithoutLinksFollow(t *testing.T) {
	for name, c := range map[string]struct{ before, during int }{
		"waiting for room":         {before: 6},
		"beyond the backlog":       {before: 15},
		"created during the lease": {before: 1, during: 1},
	} {
		t.Run(name, func(t *testing.T) {
			subscriptiontest.InJobs(t, subscription.Limits{Links: 4}, func(j *subscriptiontest.Jobs) {
				j.Pool("s", "jobs/*")
				j.Add(c.before)
				for next := true; next; c.during = 0 {
					synctest.Wait()
					claim := j.MustClaim("s", "worker")
					j.Add(c.during)
					synctest.Wait()
					j.Record(claim.Streams)
					var acks []subscription.Ack
					for _, view := range claim.Streams {
						acks = append(acks, subscription.Ack{Stream: view.Path, Offset: view.Tail})
					}
					p, err := j.Ack(t.Context(), "s", subscriptiontest.ReportOf(claim, true, acks...))
					j.Check(err)
					next = p.NextWake
				}
				j.WantDoneOnce(j.Created)
				j.WantFailure("")
			})
		})
	}
}

func TestInheritedBytesAreNotPending(t *testing.T) {
	subscriptiontest.InJobs(t, subscription.Limits{}, func(j *subscriptiontest.Jobs) {
		j.Pool("s", "jobs/*", "named")
		for _, path := range []string{"jobs/recreated", "named"} {
			j.Streams.Write(path, "x")
		}
		j.Drain()
		for _, path := range []string{"jobs/new", "jobs/recreated", "named"} {
			j.Deaf = true
			j.Streams.Delete(path)
			j.Streams.Write(path, "abc")
			j.Deaf = false
			j.Streams.Change(path, func(info *stream.Info) { info.Base = info.Tail })
			j.Feed.Restored()
			if j.Work() {
				t.Errorf("%s is pending without bytes of its own", path)
			}
			j.Streams.Write(path, "d")
			synctest.Wait()
			c := j.MustClaim("s", "worker")
			for _, view := range c.Streams {
				if view.Pending != (view.Path == path) || view.Pending && view.Acked != j.Streams.Offset(path, 3) {
					t.Errorf("after an append to %s: %+v", path, view)
				}
			}
			j.Finish("s", c)
			synctest.Wait()
		}
	})
}

func TestOpenStreamsKeepTheirLinks(t *testing.T) {
	subscriptiontest.InJobs(t, subscription.Limits{Links: 2}, func(j *subscriptiontest.Jobs) {
		j.Pool("s", "jobs/*")
		for _, path := range []string{"jobs/a", "jobs/b"} {
			j.Streams.Write(path, "x")
		}
		j.Drain()
		j.WantFailure("")
		j.Streams.Write("jobs/c", "x")
		j.WantFailure(wake.StreamLimit)
		j.Streams.Delete("jobs/c")
		j.WantFailure("")
		j.Streams.Write("jobs/d", "x")
		j.Restart(0)
		j.WantFailure(wake.StreamLimit)
		j.Streams.Close("jobs/a")
		j.WantFailure("")
		j.WantLinks("s", "jobs/b glob 1\njobs/d glob 0")

		c := j.MustClaim("s", "worker")
		_, err := j.Ack(t.Context(), "s", subscriptiontest.ReportOf(c, false, j.AckAt("jobs/a", 1)))
		j.Check(err)
		_, err = j.Ack(t.Context(), "s", subscriptiontest.ReportOf(c, false, j.AckAt("jobs/a", 2)))
		j.WantErr(err, wake.ErrInvalidOffset)
	})
}

func TestNamingAStreamKeepsWhatIsPending(t *testing.T) {
	subscriptiontest.InJobs(t, subscription.Limits{}, func(j *subscriptiontest.Jobs) {
		j.Add(300)
		j.Pool("s", "jobs/*")
		j.Streams.Write("jobs/a", "x")
		j.MustClaim("s", "worker")
		j.Streams.Write("jobs/b", "x") // it has no link during the lease
		paths := []string{"jobs/b"}
		for i := range 300 {
			paths = append(paths, subscriptiontest.JobPath(i))
		}
		j.Check(j.AddStreams(t.Context(), "s", paths))
		time.Sleep(10 * time.Second)
		j.Drain()
		j.WantDoneOnce(2)
	})
}

func TestMarksOfDeletedStreamsAreRemoved(t *testing.T) {
	subscriptiontest.InJobs(t, subscription.Limits{Links: 1}, func(j *subscriptiontest.Jobs) {
		j.Pool("s", "jobs/*")
		for i := range 200 {
			j.Add(1)
			j.Drain()
			if i > 0 {
				j.Streams.Delete(subscriptiontest.JobPath(i))
			}
			j.Streams.Skip(wake.BlockBits) // each job has a block
		}
		if blocks := len(j.Metadata.Keys("finished/")); blocks > 70 || blocks != j.MustDescribe("s").Blocks {
			t.Errorf("%d blocks are stored, and %d counted", blocks, j.MustDescribe("s").Blocks)
		}
		j.Restart(0)
		j.Drain()
		j.WantDoneOnce(200)
		if blocks := len(j.Metadata.Keys("finished/")); blocks != 1 {
			t.Errorf("%d blocks for one stream", blocks)
		}
	})
}

// An ack is about to replace a link by a mark when the stream is recreated. The reconciliation that
// learns of the new stream still finds the link, and must not rely on it.
func TestAStreamIsRecreatedWhileItsLinkIsReplaced(t *testing.T) {
	for _, reported := range []bool{true, false} {
		subscriptiontest.InJobs(t, subscription.Limits{Links: 1}, func(j *subscriptiontest.Jobs) {
			j.Pool("s", "jobs/*")
			j.Add(1)
			synctest.Wait()
			c, resume := j.MustClaim("s", "worker"), make(chan struct{})
			synctest.Wait()
			var held atomic.Bool
			j.Metadata.Fail(func(operation, _ string) error {
				if operation == "commit" && held.CompareAndSwap(false, true) {
					<-resume
				}
				return nil
			})
			go j.Finish("s", c)
			synctest.Wait()
			j.Deaf = !reported
			j.Streams.Change(subscriptiontest.JobPath(0), func(info *stream.Info) { info.ID, info.Closed = info.ID+1, false })
			if !reported {
				j.Feed.Restored()
			}
			synctest.Wait()
			close(resume)
			j.Drain()
			j.WantDoneOnce(1)
		})
	}
}

func TestAStreamKeepsItsWorkWhenItsNameIsRemoved(t *testing.T) {
	subscriptiontest.InJobs(t, subscription.Limits{Links: 2}, func(j *subscriptiontest.Jobs) {
		j.Pool("s", "jobs/*", "jobs/named")
		j.Add(1)
		c := j.MustClaim("s", "worker")
		j.Streams.Write("jobs/named", "x")
		synctest.Wait()
		j.Check(j.RemoveStream(t.Context(), "s", "jobs/named"))
		j.Finish("s", subscription.Claim{WakeID: c.WakeID, Generation: c.Generation, Token: c.Token})
		j.Drain()
		j.WantDoneOnce(2)
	})
}
