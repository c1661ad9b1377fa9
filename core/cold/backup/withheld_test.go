package backup_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold/backup"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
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
func (c *cluster) checkpoint(data, table uint64) {
	const name, media = "v1/s", stream.DefaultContentType
	m := stream.NewMachine(0)
	apply := func(command stream.Command) {
		command.Now = 1000
		if result, _ := m.Apply(&command, nil); result.Err != nil {
			c.t.Fatal(result.Err)
		}
	}
	apply(stream.Command{Op: stream.OpCreate, Name: name, ContentType: media, Expiry: stream.Forever()})
	apply(stream.Command{Op: stream.OpAppend, Name: name, ContentType: media, Data: []byte("x")})
	state := m.Freeze()
	info, _ := state.Info(name)
	state.Release()
	object := c.putObject(data, coldobject.Range{Name: name, ID: info.ID, To: 1, Parts: [][]byte{[]byte("x")}})
	apply(stream.Command{Op: stream.OpFlush, Flush: &stream.Flush{
		Object: data, Size: object.Size, Ranges: []stream.FlushedRange{{Name: name, ID: info.ID, To: 1}},
	}})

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
	store := &withholding{Conditional: c.store}
	s := c.scheduler(0)
	s.Keep, s.Manager.Store = 1, store
	s.Withheld = func() []string { return reported }
	c.checkpoint(oldData, oldTable)
	c.run(s)
	time.Sleep(interval / 2)
	c.checkpoint(newData, newTable)
	return s, store
}

func TestABackupThatNeedsAWithheldObjectReplacesOnlyItsLike(t *testing.T) {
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
		if err := c.manager().DeleteUnlessLastCopy(t.Context(), newest); err != nil {
			t.Fatal(err)
		}
		time.Sleep(interval / 4)
		c.want(2, 0)
	})
}
