package backup_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"ursula/core/cold/audit"
	"ursula/core/cold/backup"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// backUp creates a backup of the last call of checkpoint. The current state needs no objects.
func (c *cluster) backUp(name string) {
	id, err := manifest.ReadIdentity(c.t.Context(), c.store)
	if err == nil {
		_, err = manifest.NewWriter(c.store, id, 0).Claim(c.t.Context(), 1)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	if err := c.manager().CreateBackup(c.t.Context(), name, backup.NewRequest(time.Now())); err != nil {
		c.t.Fatal(err)
	}
	time.Sleep(time.Minute)
}

func TestADeletionFindsCorruptionThatNobodyHasReported(t *testing.T) {
	// A letter is a backup, oldest first: it is readable, or needs a corrupt or a withheld object.
	// The capital one is deleted.
	for backups, want := range map[string]error{
		"Rr": nil, "Rcr": nil, "Rrc": nil, "rC": nil, "rcR": nil,
		"Rc": audit.ErrLastCopy, "Rcw": audit.ErrLastCopy, "cR": audit.ErrLastCopy, "rRc": audit.ErrLastCopy,
	} {
		inCluster(t, func(c *cluster) {
			store, m := &withholding{Conditional: c.store}, c.manager()
			record, last := recording()
			m.Store, m.Record = store, record
			for i, letter := range strings.ToLower(backups) {
				data := uint64(2*i + 1)
				c.checkpoint(data, data+1)
				c.backUp(fmt.Sprint("b", i))
				switch letter {
				case 'c':
					c.corrupt(keyOf(data))
				case 'w':
					store.errs.Store(keyOf(data), objstore.ErrArchived)
				}
			}
			deleted := strings.IndexAny(backups, "RC")
			err := m.DeleteUnlessLastCopy(c.t.Context(), fmt.Sprint("b", deleted))
			if !errors.Is(err, want) || c.exists(deleted) != (want != nil) {
				t.Errorf("%s: %v, want %v", backups, err, want)
			}
			if corrupt := keyOf(uint64(2*strings.Index(backups, "c") + 1)); want != nil && last().Key != corrupt {
				t.Errorf("%s: %+v is recorded, want %s", backups, last(), corrupt)
			}
		})
	}
}

// slowReplacement creates the backups b0 and b1. The latter needs 100 further objects, which the
// manager reads in about two minutes.
func (c *cluster) slowReplacement() (m *backup.Manager, data []uint64, _ *withholding, _ *firstReads) {
	c.checkpoint(oldData, oldTable)
	c.backUp("b0")
	for i := range uint64(100) {
		data = append(data, newTable+1+i)
	}
	c.checkpointOf(append([]uint64{oldData}, data...), newTable)
	c.backUp("b1")
	reads := &firstReads{Conditional: c.store, times: make(map[string][]time.Time)}
	store := &withholding{Conditional: reads}
	store.delay.Store(int64(2 * time.Second))
	m = c.manager()
	m.Store = store
	c.t.Cleanup(m.StopChecks)
	return m, data, store, reads
}

// deletePatiently repeats a deletion, as an operator's command does.
func (c *cluster) deletePatiently(m *backup.Manager, name string) error {
	for {
		if err := m.DeleteUnlessLastCopy(c.t.Context(), name); !errors.Is(err, backup.ErrVerifying) {
			return err
		}
	}
}

func TestTheCheckOfADeletionOutlastsRequestsAndAnOutage(t *testing.T) {
	inCluster(t, func(c *cluster) {
		m, data, store, reads := c.slowReplacement()
		last := keyOf(data[len(data)-1])
		store.errs.Store(last, objstore.ErrUnavailable)
		began := time.Now()
		if err := m.DeleteUnlessLastCopy(c.t.Context(), "b0"); !errors.Is(err, backup.ErrVerifying) || time.Since(began) > 5*time.Second {
			t.Errorf("the first request: %v after %v", err, time.Since(began))
		}
		if err := c.deletePatiently(m, "b0"); !errors.Is(err, objstore.ErrUnavailable) || !c.exists(0) {
			t.Errorf("in the outage: %v", err)
		}
		once := len(reads.of(data[0]))
		store.errs.Delete(last)
		if err := c.deletePatiently(m, "b0"); err != nil || c.exists(0) {
			t.Errorf("after the outage: %v", err)
		}
		if again, shared := len(reads.of(data[0]))-once, len(reads.of(oldData)); once == 0 || again > 0 || shared > 0 {
			t.Errorf("an object has %d and then %d reads, and one of both backups has %d", once, again, shared)
		}
	})
}

func TestAnAbandonedCheckEndsAndDeletesNothing(t *testing.T) {
	inCluster(t, func(c *cluster) {
		m, data, store, reads := c.slowReplacement()
		store.delay.Store(int64(time.Minute))
		if err := m.DeleteUnlessLastCopy(c.t.Context(), "b0"); !errors.Is(err, backup.ErrVerifying) {
			t.Fatal(err)
		}
		time.Sleep(24 * time.Hour)
		if !c.exists(0) || len(reads.of(data[0])) == 0 || len(reads.of(data[len(data)-1])) > 0 {
			t.Error("the check has not stopped halfway")
		}
	})
}

func TestADeletionDoesNotCountOnAVerifiedBackupThatIsGone(t *testing.T) {
	inCluster(t, func(c *cluster) {
		m, _, store, _ := c.slowReplacement()
		c.checkpoint(1000, 1001)
		c.backUp("b2")
		c.corrupt(keyOf(1000))
		if err := m.DeleteUnlessLastCopy(c.t.Context(), "b0"); !errors.Is(err, backup.ErrVerifying) {
			t.Fatal(err)
		}
		time.Sleep(9 * time.Minute)
		store.delay.Store(0) // b1 is verified by now
		if err := c.manager().DeleteBackup(c.t.Context(), "b1"); err != nil {
			t.Fatal(err)
		}
		if err := c.deletePatiently(m, "b0"); !errors.Is(err, audit.ErrLastCopy) {
			t.Errorf("%v, want a refusal", err)
		}
	})
}
