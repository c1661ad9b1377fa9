package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/node/buckets"
	"ursula/core/node/fork"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

func createBuckets(t *testing.T, n *Node, names ...string) {
	t.Helper()
	for _, name := range names {
		if err := n.Buckets().Create(t.Context(), name, namespace.Settings{}); err != nil {
			t.Fatalf("create bucket %s: %v", name, err)
		}
	}
}

// wantStored checks the streams and bytes that a bucket is charged for.
func wantStored(t *testing.T, n *Node, bucket string, streams, bytes int) {
	t.Helper()
	u, err := n.Buckets().Usage(t.Context(), bucket)
	if err != nil || u.Streams != int64(streams) || u.Bytes != int64(bytes) || u.DeletedStreams != 0 {
		t.Errorf("bucket %s has %+v, %v; want %d streams and %d bytes", bucket, u, err, streams, bytes)
	}
}

func wantUnused(t *testing.T, n *Node, bucket string) {
	t.Helper()
	if u, err := n.Buckets().Usage(t.Context(), bucket); err != nil || u != (stream.BucketUsage{}) {
		t.Errorf("bucket %s has %+v, %v; want nothing", bucket, u, err)
	}
}

// appendRecords appends one record of each size, and returns them as they are stored.
func appendRecords(t *testing.T, n *Node, name stream.Name, contentType string, sizes ...int) (records []string) {
	t.Helper()
	for i, size := range sizes {
		record := string(filler(i, size))
		if contentType == jsonType {
			record = `"` + record + "\",\n"
		}
		mustAppend(t, n, addition(name, contentType, []byte(record)))
		records = append(records, record)
	}
	return records
}

// storedRecords reads the appends of a stream, or the messages of a JSON stream.
func storedRecords(t *testing.T, n *Node, info *stream.Info, from uint64) []string {
	t.Helper()
	records := messages(t, n, info.Name, from)
	if info.JSON {
		return slices.Collect(strings.Lines(strings.Join(records, "")))
	}
	return records
}

// A fork across buckets has the source's records and offsets, is charged for them, and leaves the
// owner free at once.
func TestAForkAcrossBucketsGetsItsOwnCopy(t *testing.T) {
	for _, tc := range []struct {
		contentType string
		fork        stream.Name
		sizes       []int
		trimmed     int // records
	}{
		{octets, "bbbb/fork", nil, 0},
		{octets, "bbbb/key/fork", []int{5, fork.CopyChunk / 2, fork.CopyChunk, 1, 7, 9}, 0},
		{octets, "v1/a/fork", []int{5, 6, 7, 8}, 2},
		{jsonType, "v1/fork", []int{5, fork.CopyChunk / 2, fork.CopyChunk, 1, 7, 9}, 0},
		{jsonType, "bbbb/fork", []int{5, 6, 7, 8}, 2},
	} {
		t.Run(fmt.Sprint(tc), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := small(t, faultfs.New(), RaftWAL)
				o.PieceBytes, o.JournalBytes, o.SegmentBytes = 100_000, 16<<20, 4<<20
				n := open(t, o)
				createBuckets(t, n, "aaaa", "bbbb")
				mustCreate(t, n, creation("aaaa/root", tc.contentType))
				records := appendRecords(t, n, "aaaa/root", tc.contentType, tc.sizes...)
				mustCreate(t, n, forking(n, "aaaa/doc", "aaaa/root", stream.CurrentTail, 0))
				first := uint64(len(strings.Join(records[:tc.trimmed], "")))
				source, _ := n.Head(t.Context(), "aaaa/doc")
				if err := n.writer.trim(t.Context(), &source, first); first > 0 && err != nil {
					t.Fatal(err)
				}
				records = records[tc.trimmed:]
				request := func() *stream.Command { return forking(n, tc.fork, "aaaa/doc", stream.CurrentTail, 0) }
				mustCreate(t, n, request())
				mustDelete(t, n, "aaaa/doc")
				mustCreate(t, n, creation("aaaa/doc", octets))

				wantStored(t, n, tc.fork.Bucket(), 1, len(strings.Join(records, "")))
				if r, err := n.Create(t.Context(), request()); err != nil || r.Created {
					t.Errorf("the same request again: %+v, %v", r, err)
				}
				if _, err := n.Create(t.Context(), forking(n, tc.fork, "aaaa/root", stream.CurrentTail, 0)); !errors.Is(err, stream.ErrExists) {
					t.Errorf("a request with another source: %v", err)
				}
				mustDelete(t, n, "aaaa/doc")
				mustDelete(t, n, "aaaa/root")
				records = append(records, appendRecords(t, n, tc.fork, tc.contentType, 3)...)
				settled()
				wantStored(t, n, "aaaa", 0, 0)
				closeNode(t, n)

				n = open(t, o)
				fork, _ := n.Head(t.Context(), tc.fork)
				if got := storedRecords(t, n, &fork, first); !slices.Equal(got, records) || fork.At(source.Tail) != source.At(source.Tail) {
					t.Fatalf("the fork has %d records, want %d; %+v", len(got), len(records), fork)
				}
				if len(records) > 1 {
					second := first + uint64(len(records[0]))
					at, err := n.Seek(t.Context(), &fork, stream.Seek{Number: uint64(tc.trimmed) + 1})
					if fork.JSON && (err != nil || at != second) {
						t.Errorf("the second record is at %d, %v; want %d", at, err, second)
					}
					if err := n.writer.trim(t.Context(), &fork, second); err != nil {
						t.Fatal(err)
					}
					wantStored(t, n, tc.fork.Bucket(), 1, len(strings.Join(records[1:], "")))
					if got := storedRecords(t, n, &fork, second); !slices.Equal(got, records[1:]) {
						t.Errorf("the trimmed fork has %d records, want %d", len(got), len(records)-1)
					}
				}
				mustDelete(t, n, tc.fork)
				wantEmpty(t, n)
				closeNode(t, n)
			})
		})
	}
}

// Whichever step fails, done or not, the reconciler completes the copy without the client, and
// nothing leaks.
func TestInterruptedCopies(t *testing.T) {
	for _, op := range []stream.Op{stream.OpRetain, stream.OpCopy, stream.OpDetach, stream.OpRelease, stream.OpSettle} {
		for _, after := range []bool{false, true} {
			t.Run(fmt.Sprintf("op %d, done %v", op, after), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					i := &interruption{op: op, after: after}
					n := openInterrupted(t, i)
					createBuckets(t, n, "aaaa")
					mustCreate(t, n, creation("aaaa/doc", octets))
					mustAppend(t, n, addition("aaaa/doc", octets, []byte("0123456789")))
					i.armed.Store(true)
					if _, err := n.Create(t.Context(), forking(n, "v1/fork", "aaaa/doc", 4, 0)); err != nil && !errors.Is(err, store.ErrUnavailable) {
						t.Fatal(err)
					}
					settled()
					settled()
					mustDelete(t, n, "aaaa/doc")
					wantStored(t, n, "aaaa", 0, 0)
					wantStored(t, n, "v1", 1, 4)
					wantContent(t, n, "v1/fork", "0123")
					mustDelete(t, n, "v1/fork")
					wantEmpty(t, n)
					closeNode(t, n)
				})
			})
		}
	}
}

// A copy that does not fit is refused, also if concurrent requests passed the first check together.
func TestCopiesCountTowardTheQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := &interruption{op: stream.OpCopy}
		n := openInterrupted(t, i)
		createBuckets(t, n, "aaaa", "docs")
		configure(t, n, `{"max_bytes":100}`)
		mustCreate(t, n, creation("aaaa/doc", octets))
		appendRecords(t, n, "aaaa/doc", octets, 60, 60)
		if _, err := n.Create(t.Context(), forking(n, "docs/all", "aaaa/doc", 120, 0)); !errors.Is(err, stream.ErrBucketFull) {
			t.Errorf("a fork beyond the quota: %v", err)
		}
		i.armed.Store(true)
		i.hold.Store(true)
		if _, err := n.Create(t.Context(), forking(n, "docs/late", "aaaa/doc", 60, 0)); !errors.Is(err, store.ErrUnavailable) {
			t.Fatalf("an interrupted copy: %v", err)
		}
		mustCreate(t, n, creation("docs/own", octets))
		appendRecords(t, n, "docs/own", octets, 60)
		settled()
		i.hold.Store(false)
		settled()
		mustDelete(t, n, "aaaa/doc")
		settled()
		wantStored(t, n, "docs", 1, 60)
		wantStored(t, n, "aaaa", 0, 0)
		closeNode(t, n)
	})
}

// keptLeftovers deletes a bucket as release 0.2 did, without its leftovers.
type keptLeftovers struct{}

func (keptLeftovers) Exist(context.Context, string) bool  { return false }
func (keptLeftovers) Clear(context.Context, string) error { return nil }

// Forks that 0.2 created across buckets are detached when the source's bucket is deleted, or is
// created again, whether or not they are visible and whatever their own bucket allows.
func TestEarlierForksAreDetachedFromADeletedBucket(t *testing.T) {
	for _, deletedEarlier := range []bool{false, true} {
		t.Run(fmt.Sprint("deleted before the upgrade: ", deletedEarlier), func(t *testing.T) {
			var featureVersion atomic.Uint64
			featureVersion.Store(1)
			onTrio(t, func(c *trio) {
				c.inOneBucket()
				tune := c.tune
				c.tune = func(o *Options) { tune(o); o.Cluster.FeatureVersion = featureVersion.Load }
			}, func(t *testing.T, c *trio) {
				n := c.peers[0].Node
				createBuckets(t, n, "aaaa", "docs")
				mustCreate(t, n, creation("aaaa/doc", octets))
				content := strings.Join(appendRecords(t, n, "aaaa/doc", octets, 50_000, 10), "")
				for _, name := range []stream.Name{"docs/fork", "docs/middle", "v1/fork"} {
					mustForkAsRelease02(t, n, name, "aaaa/doc")
					mustAppend(t, n, addition(name, octets, []byte("own")))
				}
				mustCreate(t, n, forking(n, "docs/leaf", "docs/middle", stream.CurrentTail, 0))
				mustDelete(t, n, "docs/middle")
				mustDelete(t, n, "aaaa/doc")
				configure(t, n, `{"max_bytes":10}`)
				time.Sleep(5 * time.Second)
				deleter := n.Buckets().(buckets.Local)
				if deletedEarlier {
					deleter.Leftovers = keptLeftovers{}
				} else {
					featureVersion.Store(2)
				}
				if err := deleter.Delete(t.Context(), "aaaa"); err != nil {
					t.Fatal(err)
				}
				if u, _ := n.Buckets().Usage(t.Context(), "aaaa"); deletedEarlier != (u.Bytes == int64(len(content))) {
					t.Fatalf("the deleted bucket has %+v", u)
				}
				time.Sleep(time.Second)
				featureVersion.Store(2)
				createBuckets(t, n, "aaaa")
				wantUnused(t, n, "aaaa")
				mustCreate(t, n, creation("aaaa/doc", octets))
				wantStored(t, n, "v1", 1, len(content)+3)
				c.split(c.peers[0].groups.CurrentGroup("v1/fork"), false)
				for _, name := range []stream.Name{"docs/fork", "docs/leaf", "v1/fork"} {
					c.wantContent(name, content+"own")
				}
			})
		})
	}
}

// Expired streams, and the deleted sources that they read, do not outlive their bucket.
func TestANewBucketStartsClean(t *testing.T) {
	onEachEngineWith(t, func(o *Options) { o.ExpiryGrace = time.Hour }, func(t *testing.T, n *Node) {
		createBuckets(t, n, "docs")
		mustCreate(t, n, creation("docs/source", octets))
		appendRecords(t, n, "docs/source", octets, 100)
		for i := range 10 {
			fork := forking(n, stream.Name(fmt.Sprint("docs/fork", i)), "docs/source", 100, 0)
			fork.Expiry.TTL, fork.Data, fork.Attributes = 60, []byte("own"), []byte(`{"title":"x"}`)
			mustCreate(t, n, fork)
		}
		mustDelete(t, n, "docs/source")
		time.Sleep(70 * time.Second)
		if u, _ := n.Buckets().Usage(t.Context(), "docs"); u.Streams != 0 || u.Bytes != 130 {
			t.Fatalf("the bucket has %+v, want only expired streams", u)
		}
		if err := n.Buckets().Delete(t.Context(), "docs"); err != nil {
			t.Fatal(err)
		}
		createBuckets(t, n, "docs")
		wantUnused(t, n, "docs")
		mustCreate(t, n, creation("docs/source", octets))
	})
}

// Deleting a bucket takes work for its own leftovers, and none for the forks of other buckets.
func TestDeletingABucketReadsNoUnrelatedForks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const forks = 40
		o := small(t, faultfs.New(), RaftWAL)
		o.ExpiryGrace = time.Hour
		n := open(t, o)
		defer closeNode(t, n)
		mustCreate(t, n, creation("v1/source", octets))
		for i := range forks {
			mustCreate(t, n, forking(n, stream.Name(fmt.Sprint("v1/fork", i)), "v1/source", 0, 0))
		}
		settled()
		createBuckets(t, n, "docs")
		expiring := creation("docs/a", octets)
		expiring.Expiry.TTL = 10
		mustCreate(t, n, expiring)
		time.Sleep(15 * time.Second)
		before := n.Stats()
		if err := n.Buckets().Delete(t.Context(), "docs"); err != nil {
			t.Fatal(err)
		}
		after := n.Stats()
		if reads := after.Index.Reads - before.Index.Reads; before.Expired != 1 || after.Expired != 0 || reads >= forks/2 {
			t.Errorf("%d lookups in the index took the expired streams from %d to %d", reads, before.Expired, after.Expired)
		}
	})
}

// What a fork copies may not fit beside the flushed bytes that an idle node keeps in memory,
// however often the request is repeated.
func TestRoomIsMadeForWhatAForkCopies(t *testing.T) {
	const large = 150 << 10
	for name, fill := range map[string]func(t *testing.T, n *Node){
		"a record": func(t *testing.T, n *Node) { appendRecords(t, n, "aaaa/doc", octets, large) },
		"a snapshot": func(t *testing.T, n *Node) {
			if err := publish(t.Context(), n, "aaaa/doc", 0, string(filler(0, large))); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := small(t, faultfs.New(), RaftWAL)
				o.Watermarks.Flush, o.Watermarks.Evict, o.Watermarks.Reject = 64<<10, 192<<10, 256<<10
				o.JournalBytes, o.SegmentBytes = 16<<20, 4<<20
				n := open(t, o)
				defer closeNode(t, n)
				createBuckets(t, n, "aaaa")
				mustCreate(t, n, creation("aaaa/doc", octets))
				fill(t, n)
				settled()
				mustCreate(t, n, forking(n, "v1/fork", "aaaa/doc", stream.CurrentTail, 0))
				wantStored(t, n, "v1", 1, large)
			})
		})
	}
}
