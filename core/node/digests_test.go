package node

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/base/feature"
	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// onTrimmedTrio runs a test on a cluster with an idle stream that was trimmed below
// feature.Identity, so that its digest has trimmed bytes. store is the disk of its object store.
func onTrimmedTrio(t *testing.T, test func(t *testing.T, c *trio, store *faultfs.FS)) {
	var featureVersion atomic.Uint64
	featureVersion.Store(feature.Identity - 1)
	store := faultfs.New()
	onTrio(t, func(c *trio) {
		s := newShared(t, store)
		c.tune = func(o *Options) {
			*o = s.in(*o)
			o.Cluster.FeatureVersion = featureVersion.Load
			o.Cluster.Statuses = func(context.Context, string) (map[uint32]manifest.GroupStatus, error) { return nil, nil }
		}
	}, func(t *testing.T, c *trio) {
		n, create := c.peers[0].Node, creation("v1/trimmed", "text/plain")
		create.Data = []byte(erased)
		mustCreate(t, n, create)
		mustAppend(t, n, addition(create.Name, "text/plain", []byte("kept")))
		info, err := n.Head(t.Context(), create.Name)
		if err == nil {
			_, err = n.Change(t.Context(), &stream.Command{Op: stream.OpTrim, Name: info.Name, ID: info.ID, Position: uint64(len(erased)), Automatic: true})
		}
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		for _, p := range c.peers[1:] { // the first replica keeps the entry in memory
			if err := p.indexer.spill(p.group(info.Name)); err != nil {
				t.Fatal(err)
			}
		}
		state, trimmed := n.group(info.Name).Engine.Replica().Freeze(), 0
		err = state.EachTrimmedDigest(func(*stream.Command) bool { trimmed++; return true })
		state.Release()
		if err != nil || trimmed != 1 {
			t.Fatalf("the old rule has left trimmed bytes in %d digests: %v", trimmed, err)
		}
		featureVersion.Store(feature.Newest)
		test(t, c, store)
		wantEqualReplicas(t, c)
	})
}

// scrubFiles scrubs the files of all nodes, and returns those that still have the erased bytes.
func (c *trio) scrubFiles() (left []string) {
	for _, p := range c.peers {
		if err := NewScrubber(p.Node).Journal(c.t.Context()); err != nil {
			c.t.Fatal(err)
		}
		left = append(left, filesWith(c.t, p.disk, "data", erased)...)
	}
	return left
}

// scrubObjects scrubs the objects of all groups, and returns the streams whose digests are
// reported.
func (c *trio) scrubObjects() (digests []string) {
	var progress []func() []cold.ScrubReport
	for _, p := range c.peers {
		progress = append(progress, NewScrubber(p.Node).Objects())
	}
	time.Sleep(50 * time.Second)
	done := 0
	for _, reports := range progress {
		for _, r := range reports() {
			if digests = append(digests, r.Digests.Names...); r.Done {
				done++
			}
		}
	}
	if done != 4 {
		c.t.Fatalf("%d groups are scrubbed", done)
	}
	return digests
}

func TestAScrubRemovesTrimmedBytesFromDigests(t *testing.T) {
	onTrimmedTrio(t, func(t *testing.T, c *trio, store *faultfs.FS) {
		reported := c.scrubObjects()
		if left := append(c.scrubFiles(), filesWith(t, store, ".", erased)...); len(reported)+len(left) > 0 {
			t.Errorf("%q are reported, and the bytes are in %q", reported, left)
		}
	})
}

func TestTheDailyScrubRemovesTrimmedBytesFromDigests(t *testing.T) {
	onTrimmedTrio(t, func(t *testing.T, c *trio, _ *faultfs.FS) {
		if left := c.scrubFiles(); len(left) > 0 {
			t.Errorf("the bytes are in %q", left)
		}
		if info, err := c.peers[2].Head(t.Context(), "v1/trimmed"); err != nil || info.Digest.From != info.First {
			t.Errorf("%+v: %v", info, err)
		}
	})
}
