package backup_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold"
	"ursula/core/cold/backup"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// withholding is a store that fails the reads of some keys.
type withholding struct {
	objstore.Conditional
	errs  sync.Map     // by key
	delay atomic.Int64 // of each read of an object
}

func (w *withholding) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if err := backoff.Sleep(ctx, time.Duration(w.delay.Load())); err != nil {
		return 0, err
	}
	if err, withheld := w.errs.Load(key); withheld {
		return 0, fmt.Errorf("get %s: %w", key, err.(error))
	}
	return w.Conditional.Get(ctx, key, dst, offset)
}

// The objects of the checkpoints in these tests.
const (
	oldData uint64 = iota + 1
	oldTable
	newData
	newTable
)

func keyOf(object uint64) string { return coldobject.ID{Object: object}.Key() }

func (c *cluster) putObject(number uint64, content coldobject.Range) *coldobject.Object {
	object, err := coldobject.Build(nil, coldobject.ID{Object: number}, []coldobject.Range{content})
	if err == nil {
		err = c.store.Put(c.t.Context(), object.ID.Key(), object.Parts...)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return object
}

// checkpoint makes the next backups need a data object and a table, and nothing else.
func (c *cluster) checkpoint(data, table uint64) { c.checkpointOf([]uint64{data}, table) }

// checkpointOf is checkpoint with several data objects. It writes those that do not exist.
func (c *cluster) checkpointOf(data []uint64, table uint64) {
	const media = stream.DefaultContentType
	m := stream.NewMachine(0)
	apply := func(command stream.Command) stream.Result {
		command.Now = 1000
		result, _ := m.Apply(&command, nil)
		if result.Err != nil {
			c.t.Fatal(result.Err)
		}
		return result
	}
	for _, number := range data {
		name := stream.Name(fmt.Sprint("v1/s", number))
		id := apply(stream.Command{Op: stream.OpCreate, Name: name, ContentType: media, Expiry: stream.Forever()}).Info.ID
		apply(stream.Command{Op: stream.OpAppend, Name: name, ContentType: media, Data: []byte("x")})
		object, err := c.store.Stat(c.t.Context(), keyOf(number))
		if err != nil {
			object.Size = c.putObject(number, coldobject.Range{Name: name, ID: id, To: 1, Parts: [][]byte{[]byte("x")}}).Size
		}
		apply(stream.Command{Op: stream.OpFlush, Flush: &stream.Flush{
			Object: number, Size: object.Size, Ranges: []stream.FlushedRange{{Name: name, ID: id, To: 1}},
		}})
	}

	cut := m.Cut(stream.Base{})
	defer cut.Release()
	var w manifest.TableWriter
	if err := cut.Each(func(s stream.Changed) bool { w.Add(string(s.Name), s.Entry(nil, nil)); return true }); err != nil {
		c.t.Fatal(err)
	}
	blocks, size, written := w.Finish()
	c.putObject(table, coldobject.Range{Name: "table", To: size, Parts: blocks})
	written.Place(table, 0)
	c.change(func() { c.tables = []manifest.Table{written} })
}

// startWithOldBackup returns a node that keeps one backup, half an interval after its first. That
// one needs the old objects, and all later ones need the new objects.
func (c *cluster) startWithOldBackup(reported ...string) (*backup.Scheduler, *withholding) {
	return c.startPrepared(func(s *backup.Scheduler) { s.Manager.Withheld = func() []string { return reported } })
}

// startPrepared is startWithOldBackup for a scheduler with further fields.
func (c *cluster) startPrepared(prepare func(*backup.Scheduler)) (*backup.Scheduler, *withholding) {
	store := &withholding{Conditional: c.store}
	s := c.scheduler(0)
	s.Keep, s.Manager.Store = 1, store
	prepare(s)
	c.checkpoint(oldData, oldTable)
	c.run(s)
	time.Sleep(interval / 2)
	c.checkpoint(newData, newTable)
	return s, store
}

func TestABackupThatNeedsAWithheldObjectReplacesOnlyItsLike(t *testing.T) {
	testtier.Large(t)
	for _, object := range []uint64{newData, newTable} {
		for _, cause := range []error{objstore.ErrArchived, objstore.ErrRefused} {
			inCluster(t, func(c *cluster) {
				_, store := c.startWithOldBackup() // no node has reported the object
				store.errs.Store(keyOf(object), cause)
				time.Sleep(3 * interval)
				c.want(4, 0, 3)
				store.errs.Clear()
				time.Sleep(interval / 4)
				c.want(4, 3)
			})
		}
	}
}

func TestABackupThatNeedsAReportedObjectIsNotRecent(t *testing.T) {
	for _, object := range []uint64{newData, newTable} {
		inCluster(t, func(c *cluster) {
			s, store := c.startWithOldBackup(keyOf(object))
			store.errs.Store(keyOf(object), objstore.ErrRefused)
			time.Sleep(2 * interval)
			c.wantOverdue(s, true)
			store.errs.Clear() // the report lags
			time.Sleep(interval / 4)
			c.wantOverdue(s, false)
		})
	}
}

func TestAWithheldObjectThatOnlyAnOldBackupNeedsHoldsUpNothing(t *testing.T) {
	for _, object := range []uint64{oldData, oldTable} {
		inCluster(t, func(c *cluster) {
			s, store := c.startWithOldBackup(keyOf(object))
			store.errs.Store(keyOf(object), objstore.ErrArchived)
			time.Sleep(interval)
			c.want(2, 1)
			c.wantOverdue(s, false)
		})
	}
}

// One step of the schedule has too little time to read the tables of all surplus backups.
func TestRotationCatchesUpOnASlowStore(t *testing.T) {
	testtier.Large(t)
	inCluster(t, func(c *cluster) {
		_, store := c.startWithOldBackup()
		c.listDamage(`{"key":"object"}`)
		time.Sleep(12 * interval)
		c.want(13, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12)
		store.delay.Store(int64(40 * time.Second))
		c.listDamage("")
		time.Sleep(2 * interval)
		c.want(15, 14)
	})
}

func TestABackupThatIsDeletedDuringItsCheckReplacesNone(t *testing.T) {
	inCluster(t, func(c *cluster) {
		_, store := c.startWithOldBackup()
		store.delay.Store(int64(time.Minute))
		time.Sleep(interval/2 + 2*time.Minute)
		c.want(2, 0, 1)
		var newest string
		c.change(func() { newest = c.created[1] })
		if err := c.manager().DeleteUnlessLastCopy(c.t.Context(), newest); err != nil {
			t.Fatal(err)
		}
		time.Sleep(interval / 4)
		c.want(2, 0)
	})
}

// truncate cuts an object to the length that keep returns, and returns the function that undoes it.
func (c *cluster) truncate(key string, keep func(size int) int) (undo func()) {
	whole, _, err := c.store.Read(c.t.Context(), key, 1<<20)
	put := func(content []byte) {
		if err == nil {
			err = c.store.Put(c.t.Context(), key, content)
		}
		if err != nil {
			c.t.Fatal(err)
		}
	}
	put(whole[:keep(len(whole))])
	return func() { put(whole) }
}

func TestABackupThatNeedsATruncatedObjectReplacesOnlyItsLike(t *testing.T) {
	testtier.Slow(t)
	for _, object := range []uint64{newData, newTable} {
		for _, keep := range []func(int) int{
			func(int) int { return 0 }, func(int) int { return 1 }, func(size int) int { return size - 1 },
		} {
			inCluster(t, func(c *cluster) {
				var reported atomic.Value // but no auditor lists it
				s, _ := c.startPrepared(func(s *backup.Scheduler) {
					s.Report = func(d cold.Damage) { reported.Store(d.Key) }
				})
				undo := c.truncate(keyOf(object), keep)
				time.Sleep(3 * interval)
				if reported.Load() != keyOf(object) {
					t.Errorf("%v is reported, want %s", reported.Load(), keyOf(object))
				}
				c.wantOverdue(s, true)
				if object == newData {
					c.want(4, 0, 3)
				} else if !c.exists(0) { // an unreadable table hides what the newer ones share
					t.Fatal("the last good backup is deleted")
				}
				undo()
				time.Sleep(interval / 4)
				c.want(4, 3)
				c.wantOverdue(s, false)
			})
		}
	}
}

// exists reports whether the backup that was created at a position has a note.
func (c *cluster) exists(position int) (found bool) {
	c.change(func() { _, found = c.entries[0][cold.BackupNotes+c.created[position]] })
	return found
}

func TestRotationWaitsWhileDamageIsSuspected(t *testing.T) {
	inCluster(t, func(c *cluster) {
		var suspected atomic.Bool
		c.startPrepared(func(s *backup.Scheduler) { s.Suspected = suspected.Load })
		suspected.Store(true)
		time.Sleep(3 * interval / 4)
		c.want(2, 0, 1)
		suspected.Store(false)
		time.Sleep(2 * time.Minute)
		c.want(2, 1)
	})
}

func TestEndlessSuspicionHoldsUpRotationForAnHour(t *testing.T) {
	inCluster(t, func(c *cluster) {
		var suspected atomic.Bool
		c.startPrepared(func(s *backup.Scheduler) { s.Suspected = suspected.Load })
		suspected.Store(true)
		time.Sleep(time.Hour - time.Minute)
		c.want(2, 0, 1)
		time.Sleep(4 * time.Minute)
		c.want(2, 1)
	})
}

func TestRotationWaitsForDamageThatIsSuspectedDuringItsCheck(t *testing.T) {
	inCluster(t, func(c *cluster) {
		var suspected atomic.Bool
		_, store := c.startPrepared(func(s *backup.Scheduler) { s.Suspected = suspected.Load })
		store.delay.Store(int64(time.Minute))
		time.Sleep(interval/2 + 2*time.Minute)
		suspected.Store(true)
		time.Sleep(interval / 4)
		c.want(2, 0, 1)
	})
}

func TestTheListSaysWhichBackupsNeedAWithheldObject(t *testing.T) {
	for _, object := range []uint64{newData, newTable} {
		inCluster(t, func(c *cluster) {
			s, store := c.startWithOldBackup(keyOf(object))
			store.errs.Store(keyOf(object), objstore.ErrArchived)
			time.Sleep(interval)
			all, err := s.Manager.CheckedBackups(c.t.Context())
			if err != nil || len(all) != 2 {
				t.Fatalf("%v: %+v", err, all)
			}
			for _, b := range all {
				var isNew bool
				c.change(func() { isNew = b.Name == c.created[1] })
				if !b.Complete() || b.Unchecked != "" || strings.Contains(b.Withheld, keyOf(object)) != isNew {
					t.Errorf("%+v", b)
				}
			}
		})
	}
}

// reporting is a store that makes a suspect of each object that a read does not find. Its auditor
// clears that after two seconds, like one whose node does not lead the object's group.
type reporting struct {
	objstore.Conditional
	until atomic.Int64 // when the last suspect is cleared, in Unix nanoseconds
}

func (r *reporting) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	n, err := r.Conditional.Get(ctx, key, dst, offset)
	if errors.Is(err, objstore.ErrNotFound) {
		r.until.Store(time.Now().Add(2 * time.Second).UnixNano())
	}
	return n, err
}

func (r *reporting) suspected() bool { return time.Now().UnixNano() < r.until.Load() }

func TestRotationOutlastsTheSuspectsOfItsOwnReads(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.startPrepared(func(s *backup.Scheduler) {
			store := &reporting{Conditional: s.Manager.Store}
			s.Manager.Store, s.Suspected = store, store.suspected
		})
		if err := c.store.Delete(t.Context(), keyOf(oldTable)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * interval)
		c.want(4, 3)
	})
}

// Rotation probes only the newest objects, unless it has a reason to doubt an older one.
func TestATruncatedObjectHoldsUpRotationBehindManyNewerOnes(t *testing.T) {
	testtier.Slow(t)
	inCluster(t, func(c *cluster) {
		s, _ := c.startWithOldBackup()
		c.truncate(keyOf(newData), func(size int) int { return size - 1 })
		time.Sleep(interval)
		c.want(2, 0, 1)

		data := []uint64{newData}
		for i := range uint64(10_000) { // maxProbes
			data = append(data, newTable+2+i)
		}
		c.checkpointOf(data, newTable+1)
		time.Sleep(interval)
		c.want(3, 0, 2)
		c.wantOverdue(s, true)
	})
}
