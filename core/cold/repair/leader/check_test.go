package leader

import (
	"bytes"
	"context"
	"log/slog"
	"testing"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/heal"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
)

// peer is a member that has one copy, or fails.
type peer struct {
	content []byte
	err     error
}

func (p peer) Get(_ context.Context, _, _ string, dst []byte, offset int64) (int, error) {
	return bytes.NewReader(p.content).ReadAt(dst, offset)
}

func (p peer) Stat(_ context.Context, _, key string) (objstore.Object, error) {
	return objstore.Object{Key: key, Size: int64(len(p.content))}, p.err
}

// nodeWith returns a member that has a copy of an object, and heals it from a peer.
func nodeWith(t *testing.T, key string, content []byte, other peer) *Node {
	disk, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "cold"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { disk.Close() })
	if err := disk.Put(t.Context(), key, content); err != nil {
		t.Fatal(err)
	}
	store := heal.New(heal.Options{
		Local:     disk,
		Remote:    other,
		Peers:     func(string) []string { return []string{"b"} },
		MaxObject: 1 << 20,
		Report:    func(string, heal.Finding) {},
		Log:       slog.New(slog.DiscardHandler),
	})
	t.Cleanup(store.Close)
	return New(Options{Objects: store})
}

func TestATruncatedCopyDoesNotSpeakForThePeers(t *testing.T) {
	id := coldobject.ID{Object: 1}
	built, err := coldobject.Build(nil, id, []coldobject.Range{
		{Name: "v1/a", ID: 1, To: 1000, Parts: [][]byte{make([]byte, 1000)}, Ends: []uint64{1000}},
	})
	if err != nil {
		t.Fatal(err)
	}
	key, good := id.Key(), bytes.Join(built.Parts, nil)
	for want, other := range map[condition]peer{
		intact:      {content: good},
		damaged:     {err: objstore.ErrNotFound},
		unreachable: {err: objstore.ErrUnavailable},
	} {
		for _, size := range []int{0, 10, 500} {
			if got, err := nodeWith(t, key, good[:size], other).check(t.Context(), key); got != want || err != nil {
				t.Errorf("the check of %d bytes finds condition %d, %v; want %d", size, got, err, want)
			}
		}
		if got, err := nodeWith(t, key, nil, other).probe(t.Context(), key); got != want || err != nil {
			t.Errorf("the probe of an empty copy finds condition %d, %v; want %d", got, err, want)
		}
	}
}
