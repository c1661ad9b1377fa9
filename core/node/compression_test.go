package node

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/coldobject/coldobjecttest"
	"ursula/core/cold/fence"
	"ursula/core/objstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// compresses writes a stream that is flushed, and reports whether the store has compressed objects
// then.
func compresses(t *testing.T, n *Node, store objstore.Store, name stream.Name) (compressed bool) {
	t.Helper()
	mustCreate(t, n, creation(name, octets))
	record := bytes.Repeat([]byte("some text "), 1000)
	for range 100 {
		mustAppend(t, n, addition(name, octets, record))
		time.Sleep(200 * time.Millisecond)
	}
	wantContent(t, n, name, string(bytes.Repeat(record, 100)))
	objects := 0
	for object, err := range store.List(t.Context(), "g") {
		if _, ok := coldobject.ParseKey(object.Key); err == nil && ok {
			head := make([]byte, 8)
			if _, err := store.Get(t.Context(), object.Key, head, 0); err == nil {
				objects, compressed = objects+1, compressed || coldobjecttest.Compressed(head)
			}
		}
	}
	if objects == 0 {
		t.Fatal("nothing was flushed")
	}
	return compressed
}

func TestWhenAStandaloneNodeCompresses(t *testing.T) {
	testtier.Large(t)
	for name, row := range map[string]struct {
		mode            Compression
		shared, earlier bool // the store has a manifest, and an earlier release created it
		want            bool
	}{
		"its own disk":     {CompressOn, false, false, true},
		"a new store":      {CompressOn, true, false, true},
		"an earlier store": {CompressOn, true, true, true},
		"off":              {CompressOff, false, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			o := small(t, faultfs.New(), RaftWAL)
			o.Compression = row.mode
			if row.earlier {
				earlierIdentity(t, o)
			}
			if row.shared {
				o = newShared(t, faultfs.New()).in(o)
			}
			n := open(t, o)
			defer closeNode(t, n)
			if got := compresses(t, n, n.store.objects, "v1/s"); got != row.want {
				t.Errorf("%s: compressed %v", name, got)
			}
		})
	}
}

// earlierIdentity gives a data directory the identity that release 0.2 creates.
func earlierIdentity(t *testing.T, o Options) {
	t.Helper()
	n := open(t, o)
	defer closeNode(t, n)
	id, err := n.Cold().Identity.Ensure(t.Context())
	if id.Compress = false; err == nil {
		err = n.Cold().Identity.Record.Update(t.Context(), func([]byte) ([]byte, error) { return fence.IdentityEntry(id).Value, nil })
	}
	if err != nil {
		t.Fatal(err)
	}
}
