package stores

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"slices"
	"testing"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/objstoretest"
	"ursula/core/objstore/peerstore"
	"ursula/infra/rpc/objecthttp"
)

var transitID = coldobject.ID{Group: 1, Object: 1}

func intactObject(t *testing.T) []byte {
	t.Helper()
	object, err := coldobject.Build(nil, transitID, []coldobject.Range{{Name: "v1/a", ID: 1, To: 4000, Parts: [][]byte{make([]byte, 4000)}}})
	if err != nil {
		t.Fatal(err)
	}
	return slices.Concat(object.Parts...)
}

// servedBy returns a client of a member that serves a store.
func servedBy(t *testing.T, store objstore.Store) *objecthttp.Client {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := objecthttp.NewServer(objecthttp.ServerOptions{Bucket: store})
	go func() { _ = server.Serve(l) }()
	client := objecthttp.NewClient(objecthttp.ClientOptions{Dial: func(ctx context.Context, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", l.Addr().String())
	}})
	t.Cleanup(func() { client.Close(); _ = server.Close() })
	return client
}

// memberWithOneFlip is a member, layered as in Peers.open, whose shared store damages one response.
func memberWithOneFlip(t *testing.T) *objecthttp.Client {
	t.Helper()
	store := openDirectory(t)
	if err := store.Put(t.Context(), transitID.Key(), intactObject(t)); err != nil {
		t.Fatal(err)
	}
	cache, err := blockcache.Open(&objstoretest.Noisy{Conditional: store, Flips: 1}, blockcache.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cache.Close)
	return servedBy(t, pushTarget{cache})
}

func onePeer(string) []string { return []string{"2"} }

func TestAPeersCacheConfirmsNoDamage(t *testing.T) {
	read := func(t *testing.T, ctx context.Context, store objstore.Store) {
		for i := range 3 {
			src := objstore.Source{Store: store, Key: transitID.Key()}
			if _, err := coldobject.Read(ctx, src, transitID, 0, 4000, make([]byte, coldobject.Space(0, 4000))); err != nil {
				t.Errorf("read %d of an intact object: %v", i, err)
			}
		}
	}
	t.Run("edge", func(t *testing.T) {
		objects, _, err := New(Options{}).OpenEdge(Members{Remote: memberWithOneFlip(t), IDs: func() []string { return onePeer("") }})
		if err != nil {
			t.Fatal(err)
		}
		defer objects.Close()
		read(t, t.Context(), objects)
	})
	t.Run("member whose store fails", func(t *testing.T) {
		peers := peerstore.New(peerstore.Options{Local: noObjects{}, Remote: memberWithOneFlip(t), Peers: onePeer})
		defer peers.Close()
		read(t, objstore.ReadOnce(t.Context()), &fallback{Store: source{err: objstore.ErrUnavailable}, peers: peers, usable: func() bool { return true }})
	})
}

// oneObject is a catalog that names only transitID.
type oneObject struct{ peerstore.Catalog }

func (oneObject) Prefixes() []string    { return []string{coldobject.Prefix(transitID.Group)} }
func (oneObject) Named(string) []string { return []string{transitID.Key()} }
func (oneObject) Forgotten(string) bool { return false }
func (oneObject) Verify(_ string, content []byte) error {
	return coldobject.Verify(context.Background(), transitID, content)
}

func TestADamagedResponseIsNoLossForAMirror(t *testing.T) {
	m := peerstore.NewMirror(peerstore.MirrorOptions{
		Local: openDirectory(t), Remote: memberWithOneFlip(t), Peers: onePeer, Catalog: oneObject{}, Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	go func() {
		defer cancel()
		for ctx.Err() == nil && m.Stats().Fetched == 0 && m.Stats().Lost == 0 {
			time.Sleep(10 * time.Millisecond)
		}
	}()
	m.Run(ctx)
	if s := m.Stats(); s.Lost > 0 || s.Fetched != 1 {
		t.Errorf("%+v", s)
	}
}

// A member with a directory reads an object back to push it, and Peers.open serves a directory
// without pushTarget.
func TestADamagedResponseBecomesNoPeersCopy(t *testing.T) {
	theirs, content := openDirectory(t), intactObject(t)
	store := peerstore.New(peerstore.Options{Local: &objstoretest.Noisy{Conditional: openDirectory(t), Flips: 1}, Remote: servedBy(t, theirs), Peers: onePeer})
	defer store.Close()
	put := store.Put(t.Context(), transitID.Key(), content)
	if _, err := theirs.Stat(t.Context(), transitID.Key()); err == nil || put == nil {
		t.Errorf("the peer's copy: %v; Put: %v", err, put)
	}
	put = store.Put(t.Context(), transitID.Key(), content)
	if got, _, err := theirs.Read(t.Context(), transitID.Key(), 1<<20); put != nil || !bytes.Equal(got, content) {
		t.Errorf("the peer's copy after a retry: %v; Put: %v", err, put)
	}
}
