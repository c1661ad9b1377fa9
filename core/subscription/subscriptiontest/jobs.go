package subscriptiontest

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"ursula/core/subscription"
	"ursula/core/subscription/state"
	"ursula/core/subscription/wake"
)

// Jobs is a subscription to "jobs/*", with one stream for each job.
type Jobs struct {
	*World
	Created int
	Done    map[string]int // how often each job was acknowledged
}

// InJobs runs a test with no subscription yet.
func InJobs(t *testing.T, limits subscription.Limits, test func(*Jobs)) {
	t.Helper()
	InWorld(t, func(w *World) {
		w.Limits = limits
		w.Restart(0)
		test(&Jobs{World: w, Done: make(map[string]int)})
	})
}

// Add creates closed streams, whose names are not in the order of their creation.
func (j *Jobs) Add(count int) {
	for range count {
		path := JobPath(j.Created)
		j.Created++
		j.Streams.Write(path, "x")
		j.Streams.Close(path)
	}
}

// JobPath returns the path of job i.
func JobPath(i int) string { return fmt.Sprintf("jobs/%d-%d", i%7, i) }

// Work claims the wake and acknowledges everything. It returns false if there is no work.
func (j *Jobs) Work() bool {
	j.T.Helper()
	synctest.Wait()
	c, err := j.Claim(j.T.Context(), "s", "worker", subscription.Terms{})
	if errors.Is(err, wake.ErrNoPending) {
		return false
	}
	j.Check(err)
	j.Record(c.Streams)
	j.Finish("s", c)
	return true
}

// Record counts the pending streams as done.
func (j *Jobs) Record(views []subscription.StreamView) {
	for _, view := range views {
		if view.Pending {
			j.Done[view.Path]++
		}
	}
}

// Drain works for as long as the subscription issues wakes.
func (j *Jobs) Drain() {
	j.T.Helper()
	for j.MustDescribe("s").Phase == wake.Waking {
		j.Work()
	}
}

// WantDoneOnce checks that count jobs were done, each once.
func (j *Jobs) WantDoneOnce(count int) {
	j.T.Helper()
	for path, times := range j.Done {
		if times != 1 {
			j.T.Fatalf("%s was pending %d times", path, times)
		}
	}
	if len(j.Done) != count {
		j.T.Fatalf("%d jobs are done, want %d", len(j.Done), count)
	}
}

// Unreported changes streams without telling the manager.
func (j *Jobs) Unreported(change func()) {
	j.Deaf = true
	change()
	j.Deaf = false
}

// Bookmark returns the stored bookmark, or "" if there is none.
func (j *Jobs) Bookmark() string {
	j.T.Helper()
	synctest.Wait()
	record, _, err := j.Metadata.Get(j.T.Context(), "", state.BookmarkKey("s"))
	j.Check(err)
	return string(record)
}

// WithHistory runs a test with so many finished streams, and no subscription yet.
func WithHistory(t *testing.T, count int, limits subscription.Limits, test func(*Jobs)) {
	t.Helper()
	InJobs(t, limits, func(j *Jobs) {
		j.Unreported(func() { j.Add(count) })
		test(j)
	})
}
