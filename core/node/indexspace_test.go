package node

import (
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/replication/group"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// largeEntry returns the creation of a stream with attributes that do not compress.
func largeEntry(i, bytes int) *stream.Command {
	c := creation(numbered(i), octets)
	c.Attributes = make([]byte, bytes)
	_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8)}).Read(c.Attributes)
	return c
}

func TestLargeEntriesLeaveMemory(t *testing.T) {
	const streams = 400
	for _, data := range []string{"", "unflushed"} {
		synctest.Test(t, func(t *testing.T) {
			o := small(t, faultfs.New(), RaftWAL)
			o.CacheStreams, o.JournalBytes, o.SegmentBytes = 10*streams, 1<<30, 1<<20
			o.Watermarks = cold.Watermarks{Flush: 512 << 10, Evict: 1 << 20, Reject: 4 << 20}
			n := open(t, o)
			defer closeNode(t, n)
			for i := range streams {
				c := largeEntry(i, stream.MaxAttributes)
				c.Data = []byte(data)
				mustCreate(t, n, c)
			}
			most := (stream.ExcessLimit(o.CacheStreams)+o.Watermarks.Flush)/stream.MaxAttributes + 2
			if settled(); n.Stats().Cached > most {
				t.Errorf("with data %q, %d entries are in memory, want at most %d", data, n.Stats().Cached, most)
			}
			for i := range streams {
				if _, err := n.Head(t.Context(), numbered(i)); err != nil {
					t.Fatal(err)
				}
			}
			if settled(); n.Stats().Cached > most {
				t.Errorf("%d entries are in memory after reading, want at most %d", n.Stats().Cached, most)
			}
		})
	}
}

func TestAttributesAreRefusedWhileLargeEntriesCannotLeaveMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, small(t, faultfs.New(), RaftWAL))
		defer closeNode(t, n)
		n.memory.maxExcess.Store(4 * stream.MaxAttributes)
		n.indexer.spilling.Lock()
		var err error
		for i := 0; i < 6 && err == nil; i++ {
			_, err = n.Create(t.Context(), largeEntry(i, stream.MaxAttributes))
		}
		n.indexer.spilling.Unlock()
		if !errors.Is(err, cold.ErrOverBudget) {
			t.Errorf("got %v", err)
		}
		settled()
		mustCreate(t, n, largeEntry(6, stream.MaxAttributes))
	})
}

// fillIndex creates streams from a number on until the disk stays full, and returns the next
// number.
func fillIndex(t *testing.T, n *Node, next int) int {
	t.Helper()
	return fillIndexWith(t, n, next, "")
}

// fillIndexWith is fillIndex for streams with data.
func fillIndexWith(t *testing.T, n *Node, next int, data string) int {
	t.Helper()
	for refused := 0; refused < 3; time.Sleep(20 * time.Millisecond) {
		c := largeEntry(next, 8000)
		c.Data = []byte(data)
		switch _, err := n.Create(t.Context(), c); {
		case err == nil:
			next, refused = next+1, 0
		case errors.Is(err, group.ErrNoSpace), errors.Is(err, syscall.ENOSPC):
			refused++
			time.Sleep(10 * time.Second)
		default:
			t.Fatal(err)
		}
	}
	return next
}

func TestDeletingStreamsFreesADiskThatTheIndexHasFilled(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	for _, groups := range []int{1, 4} {
		synctest.Test(t, func(t *testing.T) {
			disk := faultfs.New()
			disk.SetFree(6 << 20)
			o := small(t, disk, RaftWAL)
			o.Groups, o.Shards = groups, 1
			n := open(t, o)
			defer closeNode(t, n)
			made := fillIndex(t, n, 0)
			if err := NewScrubber(n).Journal(t.Context()); err != nil {
				t.Errorf("%d groups, a scrub of the full disk: %v", groups, err)
			}
			made = fillIndex(t, n, made)
			for i := 0; i < made; i += 4 {
				mustDelete(t, n, numbered(i))
				time.Sleep(10 * time.Millisecond) // the journal shrinks meanwhile
			}
			time.Sleep(10 * time.Second)
			if more := fillIndex(t, n, made) - made; made < 200 || more < made/8 {
				t.Errorf("%d groups: %d streams filled the disk, and %d more fit after deleting a quarter", groups, made, more)
			}
			for i := range made {
				if _, err := n.Head(t.Context(), numbered(i)); (i%4 == 0) != errors.Is(err, stream.ErrNotFound) {
					t.Fatalf("stream %d: %v", i, err)
				}
			}
		})
	}
}

// A start compacts small cold objects, which changes the entries of all their streams.
func TestCompactionLeavesTheReserveOfAFullDisk(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		disk.SetFree(12 << 20)
		o := small(t, disk, RaftWAL)
		o.Groups, o.Shards = 3, 1
		o.Watermarks = cold.Watermarks{Flush: 128 << 10, Evict: 256 << 10, Reject: 1 << 20}
		n := open(t, o)
		made := fillIndexWith(t, n, 0, "data")
		closeNode(t, n)
		n = open(t, o)
		defer closeNode(t, n)
		time.Sleep(time.Minute)
		for i := 0; i < made; i += 2 {
			mustDelete(t, n, numbered(i))
			time.Sleep(10 * time.Millisecond) // the journal shrinks meanwhile
		}
		time.Sleep(10 * time.Second)
		if more := fillIndex(t, n, made) - made; made < 500 || more < made/4 {
			t.Errorf("%d streams filled the disk, and %d more fit after deleting half", made, more)
		}
	})
}

// An earlier release, or another program, has left no space for a copy of the index.
func TestDeletingMostStreamsFreesADiskWithoutAReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		o := small(t, disk, RaftWAL)
		o.Groups, o.Shards = 1, 1
		n := open(t, o)
		defer closeNode(t, n)
		for i := range 400 {
			mustCreate(t, n, largeEntry(i, 8000))
		}
		settled()
		disk.SetFree(600 << 10)
		made := fillIndex(t, n, 400)
		for i := range 350 {
			mustDelete(t, n, numbered(i))
			time.Sleep(10 * time.Millisecond) // the journal shrinks meanwhile
		}
		time.Sleep(10 * time.Second)
		if more := fillIndex(t, n, made) - made; more < 100 {
			t.Errorf("%d more streams fit", more)
		}
	})
}
