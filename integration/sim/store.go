package sim

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/core/base/buggify"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
)

// StoreRequest describes a request of a server to an object store.
type StoreRequest struct {
	Server   *Server
	URL, Key string // the store's URL, and the object's key or the prefix
	Write    bool
}

// Concerns reports whether the request is for an object of a group.
func (r StoreRequest) Concerns(group uint32) bool {
	return strings.Contains(r.Key, coldobject.Prefix(group))
}

// kind returns the key without the parts that differ between objects of one kind.
func (r StoreRequest) kind() string {
	dir, _, _ := strings.Cut(r.Key, "/")
	return strings.TrimRight(dir, "0123456789") + "/" + path.Ext(r.Key)
}

// StoreFault is what happens to a request. The zero value lets it pass.
type StoreFault struct {
	// Delay is the time before the store acts; it also acts if the caller has given up by then.
	Delay        time.Duration
	Refuse       bool
	Missing      bool // the store says that it has no such object
	LoseResponse bool // the store acts, and the caller gets an error

	DelayResponse time.Duration // delay after the store has acted
	Repeat        time.Duration // if not 0, the store executes a write again so much later
	CutShort      bool          // the response to a read breaks off
	FlipBit       bool          // flip a bit in the response to a read
}

// stores are the object stores of a simulation, by URL.
type stores struct {
	mu     sync.Mutex
	byURL  map[string]*dirstore.Store
	faults map[*func(StoreRequest) StoreFault]struct{}
}

// OpenStore returns the object store with an s3:// URL, without latency or faults. It is
// created on first use.
func (c *Cluster) OpenStore(_ context.Context, d coldstore.Description) (coldstore.Store, error) {
	if !d.Shared() {
		return nil, fmt.Errorf("sim: %s is not an s3:// URL", d)
	}
	c.stores.mu.Lock()
	defer c.stores.mu.Unlock()
	if c.stores.byURL[d.URL] == nil {
		s, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "/objects"})
		if err != nil {
			return nil, err
		}
		c.stores.byURL[d.URL] = s
	}
	return unclosed{c.stores.byURL[d.URL]}, nil
}

// unclosed is a store that outlives its users.
type unclosed struct{ objstore.Conditional }

// Close implements coldstore.Store.
func (unclosed) Close() {}

// AddStoreFault lets decide choose a fault for each request of a server, until remove is
// called. Calls of decide do not overlap.
func (c *Cluster) AddStoreFault(decide func(StoreRequest) StoreFault) (remove func()) {
	c.stores.mu.Lock()
	defer c.stores.mu.Unlock()
	c.stores.faults[&decide] = struct{}{}
	return func() {
		c.stores.mu.Lock()
		defer c.stores.mu.Unlock()
		delete(c.stores.faults, &decide)
	}
}

func (s *stores) fault(r StoreRequest) (all StoreFault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for decide := range s.faults {
		f := (*decide)(r)
		all = StoreFault{
			all.Delay + f.Delay, all.Refuse || f.Refuse, all.Missing || f.Missing, all.LoseResponse || f.LoseResponse,
			all.DelayResponse + f.DelayResponse, max(all.Repeat, f.Repeat), all.CutShort || f.CutShort, all.FlipBit || f.FlipBit,
		}
	}
	return all
}

// remoteStore is an object store as one process sees it.
type remoteStore struct {
	coldstore.Store
	url     string
	process *process
}

var errStore = fmt.Errorf("%w: simulated fault", objstore.ErrUnavailable)

// request runs do as the store would: later, and never for a dead process. do returns the bytes of
// its response.
func (s remoteStore) request(ctx context.Context, key string, write bool, do func(context.Context) ([]byte, error)) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	c := s.process.server.cluster
	fault := c.stores.fault(StoreRequest{s.process.server, s.url, key, write})
	kind, possible := callKind{seam: storeSeam, name: fmt.Sprintf("%s, write: %v", StoreRequest{Key: key}.kind(), write), changes: write}, buggify.Refused
	if write {
		possible |= buggify.Unconfirmed | buggify.Late
	}
	e := s.process.intercept(kind, possible)
	fault.Refuse, fault.LoseResponse = fault.Refuse || e.fault == buggify.Refused, fault.LoseResponse || e.fault == buggify.Unconfirmed
	arrives := time.Now().Add(c.draw(c.Plan.StoreLatency) + fault.Delay + e.delay)
	act := func() ([]byte, error) {
		if fault.Refuse || s.process.dead.Load() {
			return nil, errStore
		}
		if fault.Missing {
			return nil, objstore.ErrNotFound
		}
		return do(context.Background())
	}
	if e.fault == buggify.Late || !sleep(ctx, time.Until(arrives)) {
		// The connection breaks, or the caller gives up.
		if write {
			time.AfterFunc(time.Until(arrives), func() { _, _ = act() })
		}
		return cmp.Or(ctx.Err(), errStore)
	}
	body, err := act()
	kind.after = true
	fault.DelayResponse += s.process.intercept(kind, 0).delay
	if write && fault.Repeat > 0 {
		time.AfterFunc(fault.Repeat, func() { _, _ = act() })
	}
	switch {
	case !sleep(ctx, c.draw(c.Plan.StoreLatency)+fault.DelayResponse):
		return ctx.Err()
	case fault.LoseResponse:
		return errStore
	case fault.CutShort && len(body) > 0:
		cut := c.intN(len(body))
		clear(body[cut:])
		return cutError(cut)
	case fault.FlipBit && len(body) > 0:
		body[c.intN(len(body))] ^= 1 << c.intN(8)
	}
	return err
}

// cutError is the error of a response that broke off after so many bytes.
type cutError int

func (e cutError) Error() string { return fmt.Sprintf("%v after %d bytes", errStore, int(e)) }

// Unwrap returns what the S3 adapter wraps then.
func (cutError) Unwrap() []error { return []error{errStore, io.ErrUnexpectedEOF} }

// Put implements objstore.Store.
func (s remoteStore) Put(ctx context.Context, key string, parts ...[]byte) error {
	content := slices.Concat(parts...)
	return s.request(ctx, key, true, func(ctx context.Context) ([]byte, error) { return nil, s.Store.Put(ctx, key, content) })
}

// Delete implements objstore.Store.
func (s remoteStore) Delete(ctx context.Context, key string) error {
	return s.request(ctx, key, true, func(ctx context.Context) ([]byte, error) { return nil, s.Store.Delete(ctx, key) })
}

// Create implements objstore.Conditional.
func (s remoteStore) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	content := slices.Concat(parts...)
	return result(ctx, s, key, true, func(ctx context.Context) (objstore.Version, error) { return s.Store.Create(ctx, key, content) })
}

// Replace implements objstore.Conditional.
func (s remoteStore) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	content := slices.Concat(parts...)
	return result(ctx, s, key, true, func(ctx context.Context) (objstore.Version, error) {
		return s.Store.Replace(ctx, key, old, content)
	})
}

// Get implements objstore.Store.
func (s remoteStore) Get(ctx context.Context, key string, dst []byte, offset int64) (n int, err error) {
	err = s.request(ctx, key, false, func(ctx context.Context) (_ []byte, err error) {
		n, err = s.Store.Get(ctx, key, dst, offset)
		return dst[:n], err
	})
	if cut, ok := err.(cutError); ok {
		return int(cut), err
	} else if err != nil && (err == errStore || err == ctx.Err()) {
		return 0, err
	}
	return n, err
}

// Stat implements objstore.Store.
func (s remoteStore) Stat(ctx context.Context, key string) (objstore.Object, error) {
	return result(ctx, s, key, false, func(ctx context.Context) (objstore.Object, error) { return s.Store.Stat(ctx, key) })
}

// Read implements objstore.Conditional.
func (s remoteStore) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	content, version, _, err := s.ReadAged(ctx, key, limit)
	return content, version, err
}

// ReadAged implements objstore.Conditional.
func (s remoteStore) ReadAged(ctx context.Context, key string, limit int64) (content []byte, v objstore.Version, age time.Duration, err error) {
	err = s.request(ctx, key, false, func(ctx context.Context) (_ []byte, err error) {
		content, v, age, err = s.Store.ReadAged(ctx, key, limit)
		return content, err
	})
	if err != nil {
		return nil, "", 0, err
	}
	return content, v, age, nil
}

// List implements objstore.Store.
func (s remoteStore) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		objects, err := result(ctx, s, prefix, false, func(ctx context.Context) (objects []objstore.Object, err error) {
			for object, err := range s.Store.List(ctx, prefix) {
				if err != nil {
					return nil, err
				}
				objects = append(objects, object)
			}
			return objects, nil
		})
		for _, object := range objects {
			if !yield(object, nil) {
				return
			}
		}
		if err != nil {
			yield(objstore.Object{}, err)
		}
	}
}

// result is request for an operation with a value, which the caller gets only with the
// store's own response.
func result[T any](ctx context.Context, s remoteStore, key string, write bool, do func(context.Context) (T, error)) (T, error) {
	var value, none T
	var first sync.Once // a repetition has no response
	err := s.request(ctx, key, write, func(ctx context.Context) ([]byte, error) {
		v, err := do(ctx)
		first.Do(func() { value = v })
		return nil, err
	})
	if err != nil && (err == errStore || err == ctx.Err()) {
		return none, err
	}
	return value, err
}
