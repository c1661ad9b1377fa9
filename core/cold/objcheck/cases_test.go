package objcheck_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"ursula/control/stores/moving"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/peerstore"
	"ursula/core/storage/vfs"
)

const payload = 100_000

// scene is one cold object, and a store in a directory that has it until a case changes that.
type scene struct {
	*testing.T
	id   coldobject.ID
	key  string
	good []byte
	disk *dirstore.Store
	file string
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newScene(t *testing.T) *scene {
	id, dir, data := coldobject.ID{Object: 1<<32 + 1}, t.TempDir(), make([]byte, payload)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	built := must(coldobject.Build(nil, id, []coldobject.Range{{Name: "v1/a", ID: 1, To: payload, Parts: [][]byte{data}, Ends: []uint64{payload}}}))
	s := &scene{T: t, id: id, key: id.Key(), good: bytes.Join(built.Parts, nil), file: filepath.Join(dir, id.Key())}
	s.disk = s.open(dir)
	s.check(os.MkdirAll(filepath.Dir(s.file), 0o700))
	s.write(s.good)
	return s
}

func (s *scene) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *scene) open(dir string) *dirstore.Store {
	store := must(dirstore.Open(dirstore.Options{FS: vfs.OS{}, Dir: dir}))
	s.Cleanup(store.Close)
	return store
}

// write changes the file in place.
func (s *scene) write(content []byte) objstore.Store {
	s.check(os.WriteFile(s.file, content, 0o600))
	return s.disk
}

func (s *scene) flipped() []byte {
	content := bytes.Clone(s.good)
	content[1000] ^= 1
	return content
}

// serves reports whether an ordinary read returns the good object.
func (s *scene) serves(store objstore.Store) bool {
	object, _ := store.Stat(s.Context(), s.key)
	content := make([]byte, max(object.Size, int64(len(s.good))))
	_, err := store.Get(s.Context(), s.key, content, 0)
	return err == nil && bytes.Equal(content, s.good)
}

// cached returns a cache that has loaded what the file has now.
func (s *scene) cached() objstore.Store {
	cache := must(blockcache.Open(s.disk, blockcache.Options{}))
	s.Cleanup(cache.Close)
	s.serves(cache)
	return cache
}

type remote struct {
	peerstore.Remote
	store objstore.Store
}

func (r remote) Get(ctx context.Context, _, key string, dst []byte, offset int64) (int, error) {
	return r.store.Get(ctx, key, dst, offset)
}

func (r remote) Stat(ctx context.Context, _, key string) (objstore.Object, error) {
	return r.store.Stat(ctx, key)
}

// archive is a store that describes its objects, but does not return them.
type archive struct{ objstore.Store }

func (archive) Get(context.Context, string, []byte, int64) (int, error) {
	return 0, objstore.Unavailable(objstore.ErrArchived)
}

type down struct{ objstore.Store }

func (down) Put(context.Context, string, ...[]byte) error { return objstore.ErrUnavailable }

func (down) Get(context.Context, string, []byte, int64) (int, error) {
	return 0, objstore.ErrUnavailable
}

func (down) Stat(context.Context, string) (objstore.Object, error) {
	return objstore.Object{}, objstore.ErrUnavailable
}

func (down) List(context.Context, string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) { yield(objstore.Object{}, objstore.ErrUnavailable) }
}

// arrange brings about a case, and returns the store to check.
func (s *scene) arrange(name string) objstore.Store {
	switch name {
	case "removed while open":
		s.serves(s.disk)
		s.check(os.Remove(s.file))
	case "empty":
		s.write(nil)
	case "truncated":
		s.write(s.good[:len(s.good)/2])
	case "bit flip":
		s.write(s.flipped())
	case "newer format":
		content := bytes.Clone(s.good)
		footer := content[len(content)-56:]
		footer[4] = 99
		binary.LittleEndian.PutUint32(footer, crc32.Checksum(footer[4:], crc32.MakeTable(crc32.Castagnoli)))
		s.write(content)
	case "only on a peer":
		store := peerstore.New(peerstore.Options{Local: s.open(s.TempDir()), Remote: remote{store: s.disk}, Peers: func(string) []string { return []string{"b"} }})
		s.Cleanup(store.Close)
		return store
	case "only in a former store":
		return moving.New(moving.Options{Current: s.open(s.TempDir()), Former: s.disk, Moves: func(string) bool { return true }})
	case "only in the cache":
		cache := s.cached()
		s.check(s.disk.Delete(s.Context(), s.key))
		return cache
	case "good only in the cache":
		cache := s.cached()
		s.write(s.flipped())
		return cache
	case "archived":
		return archive{s.disk}
	case "denied":
		return denying{s.disk}
	case "outage":
		return down{s.disk}
	}
	return s.disk
}

// denying lists its objects, and refuses to deliver them.
type denying struct{ objstore.Store }

func (denying) Get(context.Context, string, []byte, int64) (int, error) {
	return 0, objstore.Unavailable(objstore.ErrRefused)
}
