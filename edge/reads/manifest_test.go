package reads_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/node"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/objstoretest"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/edge/archive"
	"ursula/edge/reads"
)

// distantEdge is an edge with empty caches and a distant object store. Its node answers at once.
type distantEdge struct {
	*reads.Reader
	t         *testing.T
	node      *node.Node
	objects   *objstoretest.Distant
	reachable bool
}

// onDistantEdge runs a test once the given streams are in the manifest.
func onDistantEdge(t *testing.T, streams []stream.Command, test func(*testing.T, *distantEdge)) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		dir, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "bucket"})
		must(err)
		e := &distantEdge{t: t, objects: &objstoretest.Distant{Conditional: dir}, reachable: true}
		e.node, err = node.Open(t.Context(), node.Options{
			FS:              faultfs.New(),
			Dir:             "data",
			Engine:          node.RaftWAL,
			Groups:          3,
			Shards:          1,
			SegmentBytes:    1 << 20,
			Watermarks:      cold.Watermarks{Flush: 32 << 20, Evict: 48 << 20, Reject: 64 << 20},
			Objects:         func() (node.Objects, error) { return shared{dir}, nil },
			CheckpointEvery: 10 * time.Second,
			OnFatal:         func(err error) { t.Errorf("fatal: %v", err) },
		})
		must(err)
		defer e.node.Close()
		for _, c := range streams {
			c.Expiry = stream.Forever()
			_, err := e.node.Create(t.Context(), &c)
			must(err)
		}
		time.Sleep(33 * time.Second)
		cache, err := blockcache.Open(e.objects, blockcache.Options{})
		must(err)
		defer cache.Close()
		a, err := archive.Open(t.Context(), archive.Options{Roots: e.objects, Objects: cache})
		must(err)
		reachable := func() bool { return e.reachable }
		e.Reader = reads.New(reads.Options{Nodes: e.node, Reachable: reachable, Current: reachable})
		e.Use(a)
		ctx, stop := context.WithCancel(t.Context())
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			e.Run(ctx)
		}()
		defer func() { stop(); <-stopped }()
		e.objects.Take(nil)
		test(t, e)
	})
}

// open begins a read, and reports whether that has waited for the object store or needed the node.
func (e *distantEdge) open(name stream.Name, most uint64) (waited, fromNode bool) {
	e.t.Helper()
	began, direct := time.Now(), e.Direct()
	page, err := e.Read(e.t.Context(), name, store.ReadRequest{Max: most})
	if err != nil {
		e.t.Fatal(err)
	}
	page.Release()
	return time.Since(began) >= objstoretest.FirstByte, e.Direct() == direct
}

func TestOneReadLoadsAllAncestorsOfAFork(t *testing.T) {
	chain := []stream.Command{{Name: "v1/0", Data: []byte("turn")}}
	for i := 1; i <= 11; i++ {
		fork := &stream.Fork{Source: chain[i-1].Name, Requested: stream.Offset{Position: stream.CurrentTail}}
		chain = append(chain, stream.Command{Name: stream.Name(fmt.Sprint("v1/", i)), Fork: fork, Data: []byte("turn"), Close: true})
	}
	onDistantEdge(t, chain, func(t *testing.T, e *distantEdge) {
		for _, wantNode := range []bool{true, false} {
			if waited, fromNode := e.open("v1/11", 100); waited || fromNode != wantNode {
				t.Errorf("waited: %v; from the node: %v, want %v", waited, fromNode, wantNode)
			}
			time.Sleep(time.Second)
		}
	})
}

// The end of a page of JSON is only found in its bytes, which the node still has in memory.
func TestNoPageIsFetchedInVain(t *testing.T) {
	messages := bytes.Repeat([]byte("\"token\"\n"), 100)
	streams := []stream.Command{
		{Name: "v1/open", ContentType: "application/json", Data: messages},
		{Name: "v1/again", ContentType: "application/json", Data: messages, Close: true},
	}
	onDistantEdge(t, streams, func(t *testing.T, e *distantEdge) {
		for _, c := range streams {
			if _, err := e.Head(t.Context(), c.Name); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		e.objects.Take(nil)
		e.Changed("v1/again", 0)
		for _, c := range streams {
			if waited, fromNode := e.open(c.Name, 100); waited || !fromNode {
				t.Errorf("%s: waited: %v; from the node: %v", c.Name, waited, fromNode)
			}
		}
		time.Sleep(time.Second)
		if requests := e.objects.Take(nil); len(requests) > 0 {
			t.Errorf("requests: %v", requests)
		}
	})
}

// Each catch-up takes long enough for the manifest to be loaded, and for its heartbeat to expire.
func TestACatchUpStaysWithItsSource(t *testing.T) {
	const pages, pageBytes = 10, 1000
	streams := []stream.Command{{Name: "v1/a", Data: make([]byte, pages*pageBytes), Close: true}}
	onDistantEdge(t, streams, func(t *testing.T, e *distantEdge) {
		for _, wantDirect := range []uint64{0, pages} {
			var catchUp store.CatchUp
			request, before := store.ReadRequest{Max: pageBytes, Live: true}, e.Direct()
			for range pages {
				page, err := catchUp.Read(t.Context(), e, "v1/a", request)
				if err != nil {
					t.Fatal(err)
				}
				request.From = page.Info.At(page.Next)
				page.Release()
				time.Sleep(3 * time.Second)
			}
			catchUp.Close()
			if direct := e.Direct() - before; direct != wantDirect {
				t.Errorf("%d pages needed no node, want %d", direct, wantDirect)
			}
			if _, err := e.Head(t.Context(), "v1/a"); err != nil { // renews the heartbeat
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestAReadWithoutNodesWaitsForTheManifest(t *testing.T) {
	onDistantEdge(t, []stream.Command{{Name: "v1/a", Data: []byte("answer"), Close: true}}, func(t *testing.T, e *distantEdge) {
		e.reachable = false
		if waited, _ := e.open("v1/a", 100); !waited {
			t.Error("the object store has not answered")
		}
	})
}
