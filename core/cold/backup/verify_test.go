package backup_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/backup"
	"ursula/core/objstore"
)

// corrupt changes the payload of an object of checkpointOf, and leaves its index and footer intact.
// It returns the function that undoes it.
func (c *cluster) corrupt(key string) (undo func()) {
	flip := func() {
		content, _, err := c.store.Read(c.t.Context(), key, 1<<20)
		if err == nil {
			content[1] ^= 1
			err = c.store.Put(c.t.Context(), key, content)
		}
		if err != nil {
			c.t.Fatal(err)
		}
	}
	flip()
	return flip
}

// recording returns a Scheduler.Record, and a function that returns its last note.
func recording() (record func(context.Context, []cold.DamageNote) error, last func() cold.DamageNote) {
	var mu sync.Mutex
	var note cold.DamageNote
	record = func(_ context.Context, notes []cold.DamageNote) error {
		mu.Lock()
		defer mu.Unlock()
		note = notes[0]
		return nil
	}
	return record, func() cold.DamageNote {
		mu.Lock()
		defer mu.Unlock()
		return note
	}
}

func TestCorruptionInTheNextBackupKeepsTheOlderOne(t *testing.T) {
	inCluster(t, func(c *cluster) {
		record, last := recording()
		c.startPrepared(func(s *backup.Scheduler) { s.Record = record })
		undo := c.corrupt(keyOf(newData))
		time.Sleep(3 * interval)
		c.want(4, 0, 3)
		if want := (cold.DamageNote{Key: keyOf(newData), Anywhere: true}); last() != want {
			t.Errorf("%+v is recorded, want %+v", last(), want)
		}
		undo()
		time.Sleep(interval / 4)
		c.want(4, 3)
	})
}

// The newest backup does not need the object, and so cannot speak for the one in between.
func TestRotationVerifiesTheNextBackupAndNotTheNewest(t *testing.T) {
	inCluster(t, func(c *cluster) {
		record, last := recording()
		c.startPrepared(func(s *backup.Scheduler) { s.Keep, s.Record = 2, record })
		time.Sleep(interval)
		c.checkpoint(newTable+1, newTable+2)
		if err := c.store.Delete(c.t.Context(), keyOf(newData)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(interval)
		c.want(3, 0, 1, 2)
		if want := (cold.DamageNote{Key: keyOf(newData)}); last() != want {
			t.Errorf("%+v is recorded, want %+v", last(), want)
		}
	})
}

// firstReads is a store that records when each object's first byte is read, which a probe of its
// footer does not do.
type firstReads struct {
	objstore.Conditional
	mu    sync.Mutex
	times map[string][]time.Time
}

func (f *firstReads) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if offset == 0 {
		f.mu.Lock()
		f.times[key] = append(f.times[key], time.Now())
		f.mu.Unlock()
	}
	return f.Conditional.Get(ctx, key, dst, offset)
}

func (f *firstReads) of(object uint64) []time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.times[keyOf(object)]
}

// startWithManyNewObjects is startWithOldBackup, but later backups need the old data and 100 new
// objects, which it returns.
func (c *cluster) startWithManyNewObjects() (data []uint64, _ *firstReads) {
	reads := &firstReads{Conditional: c.store, times: make(map[string][]time.Time)}
	c.startPrepared(func(s *backup.Scheduler) { s.Manager.Store = reads })
	for i := range uint64(100) {
		data = append(data, newTable+2+i)
	}
	c.checkpointOf(append([]uint64{oldData}, data...), newTable+1)
	return data, reads
}

func TestAVerificationIsPacedAndContinuesAfterAFailure(t *testing.T) {
	inCluster(t, func(c *cluster) {
		data, reads := c.startWithManyNewObjects()
		first, last := data[0], data[len(data)-1]
		undo := c.corrupt(keyOf(last))
		time.Sleep(interval/2 + 3*time.Minute)
		c.want(2, 0, 1)
		once := len(reads.of(first))
		if took := reads.of(last)[0].Sub(reads.of(first)[0]); took < 20*time.Second || took > time.Minute {
			t.Errorf("100 objects are read in %v", took)
		}
		time.Sleep(interval / 4)
		undo()
		time.Sleep(interval / 4)
		c.want(2, 1)
		if again, shared := len(reads.of(first))-once, len(reads.of(oldData)); again > 0 || shared > 0 {
			t.Errorf("a verified object has %d further reads, and one of both backups has %d", again, shared)
		}
	})
}

func TestANodeThatStopsLeadingDeletesNothingAfterItsVerification(t *testing.T) {
	inCluster(t, func(c *cluster) {
		data, reads := c.startWithManyNewObjects()
		for len(reads.of(data[0])) == 0 {
			time.Sleep(time.Second)
		}
		c.leader.Store(1)
		time.Sleep(interval / 4)
		c.want(2, 0, 1)
		c.leader.Store(0)
		time.Sleep(interval / 4)
		c.want(2, 1)
	})
}
