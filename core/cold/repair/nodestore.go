package repair

import (
	"context"
	"errors"
	"io"
	"iter"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

var errReadOnly = errors.New("a repair does not write to a store")

// StoreOf returns a store that reads through the nodes: one of Description.Copies, or the current
// store if of is nil. It has only cold objects and the parts of backups.
func StoreOf(c Cluster, of *Copy) objstore.Store { return nodeStore{patient{c, func(Event) {}}, of} }

type nodeStore struct {
	cluster patient
	of      *Copy
}

func (s nodeStore) read(ctx context.Context, key string, offset int64, length int) (Part, error) {
	if _, ok := coldobject.ParseAnyKey(key); !ok && !isPart(key) {
		return Part{}, objstore.ErrNotFound
	}
	return insist(ctx, s.cluster, func(ctx context.Context) (Part, error) {
		return s.cluster.Read(ctx, Read{Copy: s.of, Key: key, Offset: offset, Length: length})
	})
}

func (s nodeStore) Get(ctx context.Context, key string, dst []byte, offset int64) (n int, _ error) {
	for {
		length := min(len(dst)-n, MaxRead)
		part, err := s.read(ctx, key, offset+int64(n), length)
		n += copy(dst[n:], part.Data)
		switch {
		case err != nil, n == len(dst):
			return n, err
		case len(part.Data) < length:
			return n, io.EOF
		}
	}
}

func (s nodeStore) Stat(ctx context.Context, key string) (objstore.Object, error) {
	part, err := s.read(ctx, key, 0, 0)
	return objstore.Object{Key: key, Size: part.Size}, err
}

func (s nodeStore) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for q := (Listing{Copy: s.of, Prefix: prefix}); ; {
			page, err := insist(ctx, s.cluster, func(ctx context.Context) (ListingPage, error) { return s.cluster.List(ctx, q) })
			if err != nil {
				yield(objstore.Object{}, err)
				return
			}
			for _, o := range page.Objects {
				if !yield(objstore.Object{Key: o.Key, Size: o.Size}, nil) {
					return
				}
			}
			if q.After = page.Next; page.Next == "" {
				return
			}
		}
	}
}

func (nodeStore) Put(context.Context, string, ...[]byte) error { return errReadOnly }
func (nodeStore) Delete(context.Context, string) error         { return errReadOnly }
