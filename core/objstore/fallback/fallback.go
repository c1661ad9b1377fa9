// Package fallback reads objects through other servers when this one's object store fails or is
// slow. The fault may be this server's alone, such as its credentials or its network.
package fallback

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"ursula/core/objstore"
)

const (
	// storeTimeout is how long a read waits for the store before it asks other servers.
	storeTimeout = 2 * time.Second
	// skipFor is how long later reads ask them first, so that a long response does not wait for each piece.
	skipFor = 10 * time.Second
)

// Store is a store whose Get and Stat have a second source. An object that the store does not
// have is not looked for there.
type Store struct {
	objstore.Copies // the store

	Peers  objstore.Store // reads the same objects through other servers
	Usable func() bool    // reports whether Peers is worth asking now; it does not wait

	slowUntil atomic.Pointer[time.Time]
}

// Get implements objstore.Store.
func (b *Store) Get(ctx context.Context, key string, dst []byte, offset int64) (n int, err error) {
	err = b.ask(ctx, func(ctx context.Context, from objstore.Store) error {
		n, err = from.Get(ctx, key, dst, offset)
		return err
	})
	return n, err
}

// Stat implements objstore.Store.
func (b *Store) Stat(ctx context.Context, key string) (o objstore.Object, err error) {
	err = b.ask(ctx, func(ctx context.Context, from objstore.Store) error {
		o, err = from.Stat(ctx, key)
		return err
	})
	return o, err
}

// ask tries the store and then the peers; a store that was slow a moment ago is skipped. If the
// peers fail, too, a store that was only slow gets all the time that it needs.
func (b *Store) ask(ctx context.Context, read func(context.Context, objstore.Store) error) (err error) {
	if !b.Usable() {
		return read(ctx, b.Copies)
	}
	until := b.slowUntil.Load()
	slow := until != nil && time.Now().Before(*until)
	if !slow {
		limited, cancel := context.WithTimeout(ctx, storeTimeout)
		defer cancel()
		if err = read(limited, b.Copies); answered(err) || errors.Is(err, objstore.ErrNotFound) || ctx.Err() != nil {
			return err
		}
		if slow = limited.Err() != nil; slow {
			b.slowUntil.Store(new(time.Now().Add(skipFor)))
		}
	}
	if other := read(ctx, b.Peers); answered(other) {
		return other
	}
	if slow {
		return read(ctx, b.Copies)
	}
	return err
}

func answered(err error) bool { return err == nil || err == io.EOF }
