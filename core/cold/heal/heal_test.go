package heal_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/heal"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/peerstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

const size = 4 * coldobject.BlockSize

// object is a cold object with one range of four blocks.
type object struct {
	id            coldobject.ID
	key           string
	data, content []byte
}

func build(t *testing.T, number uint64, compress bool) object {
	t.Helper()
	id, data := coldobject.ID{Object: number}, make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	for i := range data {
		data[i] &= 15
	}
	built, err := coldobject.Build(nil, id, []coldobject.Range{{Name: "v1/a", ID: 1, To: size, Parts: [][]byte{data}, Ends: []uint64{size}}})
	if err != nil {
		t.Fatal(err)
	}
	if compress {
		if err := built.Compress(); err != nil {
			t.Fatal(err)
		}
	}
	return object{id, id.Key(), data, bytes.Join(built.Parts, nil)}
}

// A fault damages a copy.
type fault func(content []byte) []byte

func intact(content []byte) []byte { return content }

// in damages the middle of a block.
func in(blocks ...int) fault {
	return func(content []byte) []byte {
		for _, block := range blocks {
			content[len(content)*(2*block+1)/8] ^= 0xff
		}
		return content
	}
}

func halved(content []byte) []byte   { return content[:len(content)*5/8] }
func emptied([]byte) []byte          { return nil }
func extended(content []byte) []byte { return append(content, "garbage"...) }
func footer(content []byte) []byte   { content[len(content)-20] ^= 0xff; return content }

// disk is a member's directory.
type disk struct {
	objstore.Store
	put func() error // runs before each Put, if set
	get func(key string) error
}

func (d *disk) Put(ctx context.Context, key string, parts ...[]byte) error {
	if d.put != nil {
		if err := d.put(); err != nil {
			return err
		}
	}
	return d.Store.Put(ctx, key, parts...)
}

func (d *disk) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if d.get != nil {
		if err := d.get(key); err != nil {
			return 0, err
		}
	}
	return d.Store.Get(ctx, key, dst, offset)
}

type member struct {
	*heal.Store
	disk *disk

	mu     sync.Mutex
	found  map[string]heal.Finding
	mirror *peerstore.Mirror // gets the findings, if set
}

func (m *member) finding(key string) heal.Finding {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.found[key]
}

// cluster implements peerstore.RemoteReader. Its members are named "a", "b" and so on.
type cluster struct {
	object
	members []*member
	asked   func(peer string) error // runs before each Stat, if set
}

func (c *cluster) Get(ctx context.Context, peer, key string, dst []byte, offset int64) (int, error) {
	return c.members[peer[0]-'a'].Served().Get(ctx, key, dst, offset)
}

func (c *cluster) Stat(ctx context.Context, peer, key string) (objstore.Object, error) {
	if c.asked != nil {
		if err := c.asked(peer); err != nil {
			return objstore.Object{}, err
		}
	}
	return c.members[peer[0]-'a'].Served().Stat(ctx, key)
}

// newCluster has a member for each fault, with a copy that has this fault.
func newCluster(t *testing.T, compress bool, faults ...fault) *cluster {
	c := &cluster{object: build(t, 1, compress)}
	for i, damage := range faults {
		dir, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "cold"})
		if err != nil {
			t.Fatal(err)
		}
		if err := dir.Put(t.Context(), c.key, damage(slices.Clone(c.content))); err != nil {
			t.Fatal(err)
		}
		m := &member{disk: &disk{Store: dir}, found: make(map[string]heal.Finding)}
		peers := slices.Delete([]string{"a", "b", "c"}[:len(faults)], i, i+1)
		m.Store = heal.New(heal.Options{
			Local:     m.disk,
			Remote:    c,
			Peers:     func(string) []string { return peers },
			MaxObject: 1 << 20,
			Log:       slog.New(slog.DiscardHandler),
			Report: func(key string, found heal.Finding) {
				m.mu.Lock()
				defer m.mu.Unlock()
				if m.found[key] = found; m.mirror != nil {
					m.mirror.Checked(key, found != heal.Intact)
				}
			},
		})
		t.Cleanup(m.Close)
		c.members = append(c.members, m)
	}
	return c
}

// read reads blocks [from, to) from a store, and fails the test on a wrong byte.
func (o object) read(t *testing.T, store objstore.Store, from, to int) error {
	pin := cold.NewReader(store, 0).Pin(0)
	defer pin.Release()
	from, to = from*coldobject.BlockSize, to*coldobject.BlockSize
	got, err := pin.ReadSpan(t.Context(), stream.Cold{Object: o.id.Object, Offset: uint64(from)}, to-from)
	if err == nil && !bytes.Equal(bytes.Join(got.Parts, nil), o.data[from:to]) {
		t.Error("a read has returned wrong bytes")
	}
	return err
}

func (o object) lookUp(t *testing.T, store objstore.Store) error {
	pin := cold.NewReader(store, 0).Pin(0)
	defer pin.Release()
	_, err := pin.RecordEnds(t.Context(), stream.Cold{Object: o.id.Object}, "v1/a", 0, size)
	return err
}

func (m *member) has(t *testing.T, key string, content []byte) bool {
	stored := make([]byte, len(content)+1)
	n, _ := m.disk.Store.Get(t.Context(), key, stored, 0)
	return bytes.Equal(stored[:n], content)
}

func TestAReadHealsTheCopy(t *testing.T) {
	for name, faults := range map[string][]fault{
		"a block":            {in(1), intact, intact},
		"the footer":         {footer, intact, intact},
		"truncated":          {halved, intact, intact},
		"empty":              {emptied, intact, intact},
		"too long":           {extended, intact, intact},
		"the first peer too": {in(1), in(1), intact},
		"different blocks":   {in(0, 1), in(1, 2), in(0, 2)},
		"different sizes":    {halved, in(0), emptied},
		"a longer peer":      {in(1), func(b []byte) []byte { return extended(in(2)(b)) }, in(1)},
	} {
		for _, compress := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t, compress, faults...)
					a := c.members[0]
					if err := errors.Join(c.lookUp(t, a), c.read(t, a, 0, 4)); err != nil {
						t.Fatal(err)
					}
					synctest.Wait()
					if !a.has(t, c.key, c.content) || a.Stats().Healed != 1 || a.finding(c.key) != heal.Intact {
						t.Errorf("not healed once: %+v, finding %d", a.Stats(), a.finding(c.key))
					}
					if !c.members[1].has(t, c.key, c.content) {
						t.Error("the first peer keeps its damaged copy")
					}
				})
			})
		}
	}
}

func TestMembersThatHealAtOnceDoNotWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, in(0), in(1), in(2))
		c.asked = func(string) error { time.Sleep(time.Millisecond); return nil }
		var readers sync.WaitGroup
		for i := range 9 {
			readers.Go(func() {
				if err := c.read(t, c.members[i%3], 0, 4); err != nil {
					t.Error(err)
				}
			})
		}
		readers.Wait()
		for i, m := range c.members {
			if m.Stats().Healed != 1 {
				t.Errorf("member %d: %+v", i, m.Stats())
			}
		}
	})
}

func TestWithoutAGoodCopyNothingIsWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, in(0, 1), in(1, 2), in(1, 3))
		a, asked := c.members[0], 0
		c.asked = func(string) error { asked++; return nil }
		if _, ok := errors.AsType[*coldobject.CorruptionError](c.read(t, a, 1, 2)); !ok {
			t.Error("a block that nobody has does not count as damaged")
		}
		if err := c.read(t, a, 0, 1); err != nil {
			t.Errorf("a block that a peer has: %v", err)
		}
		if !a.has(t, c.key, in(0, 1)(slices.Clone(c.content))) || a.finding(c.key) != heal.Lost || asked != 2 {
			t.Errorf("the copy has changed, or the finding is %d, after %d downloads", a.finding(c.key), asked)
		}
	})
}

func TestASilentPeerIsNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, in(1), intact)
		a := c.members[0]
		c.asked = func(string) error { return errors.New("refused") }
		if err := c.read(t, a, 0, 4); !errors.Is(err, objstore.ErrUnavailable) || manifest.IsLost(err) || a.finding(c.key) != heal.Damaged {
			t.Errorf("got %v and finding %d", err, a.finding(c.key))
		}
		c.asked = nil
		time.Sleep(time.Minute)
		if err := c.read(t, a, 0, 4); err != nil || a.finding(c.key) != heal.Intact {
			t.Errorf("with the peer back, got %v and finding %d", err, a.finding(c.key))
		}
	})
}

func TestAFullDiskStillServesTheGoodCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, true, halved, intact)
		a := c.members[0]
		a.disk.put = func() error { return objstore.ErrUnavailable }
		if err := errors.Join(c.lookUp(t, a), c.read(t, a, 0, 4)); err != nil || a.finding(c.key) != heal.Damaged {
			t.Errorf("got %v and finding %d", err, a.finding(c.key))
		}
	})
}

func TestADeletedObjectStaysDeleted(t *testing.T) {
	for _, during := range []string{"download", "write"} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, false, in(1), intact)
			a := c.members[0]
			var deleting sync.WaitGroup
			remove := func() error {
				deleting.Go(func() {
					if err := a.Delete(t.Context(), c.key); err != nil {
						t.Error(err)
					}
				})
				time.Sleep(time.Second)
				return nil
			}
			if during == "write" {
				a.disk.put = remove
			} else {
				c.asked = func(string) error { return remove() }
			}
			_, healErr := a.Heal(t.Context(), c.key)
			deleting.Wait()
			if _, err := a.Stat(t.Context(), c.key); healErr != nil || !errors.Is(err, objstore.ErrNotFound) {
				t.Errorf("deleted during the %s: Heal returns %v, and Stat %v", during, healErr, err)
			}
		})
	}
}

func TestAnEmptyCopyProvesNoLossWhileAPeerIsSilent(t *testing.T) {
	c := newCluster(t, false, emptied, intact)
	c.asked = func(string) error { return objstore.ErrUnavailable }
	if err := c.lookUp(t, c.members[0]); manifest.IsLost(err) || !errors.Is(err, objstore.ErrUnavailable) {
		t.Errorf("the read of the index returns %v, want a temporary error", err)
	}
}
