package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/claimed"
	"ursula/core/objstore/moving"
)

// withinData is the directory in the data directory that has the cold objects where no store
// is configured.
const withinData = "cold"

// coldStores are the store that this node puts cold objects into, and the former ones from
// which the objects move there.
//
// Invariant: a store is in the history before it has objects, and never if it is another's.
type coldStores struct {
	history *coldstore.History
	present objstore.Copies
	claim   *claimed.Store       // the same, closed until it is known to be ours; nil if there is no doubt
	records objstore.Conditional // for what the present store says about itself; nil: nothing
	moves   []move
	closers []func() // of what is open, in this order

	admin atomic.Pointer[http.Handler] // serves the former stores; nil until the node is open

	stop     context.CancelFunc
	running  sync.WaitGroup
	watching sync.WaitGroup // ends only with stop
}

// localObjects are those of this node alone, or of a store that all nodes share.
type localObjects struct {
	objstore.Copies
	stores *coldStores
}

// Close implements node.Objects.
func (o localObjects) Close() { o.stores.close() }

// openColdStores opens the store that the configuration names, and those before it that may
// still have objects.
func (s *Server) openColdStores() (node.Objects, error) {
	objects, err := s.chainStores()
	if err != nil {
		s.stores.close()
		return nil, err
	}
	return localObjects{objects, &s.stores}, nil
}

func (s *Server) chainStores() (objects objstore.Copies, err error) {
	c, present := &s.stores, s.config.Cold.Store
	if c.history, err = coldstore.OpenHistory(s.env.FS, filepath.Join(s.config.Data, coldstore.HistoryFile)); err != nil {
		return nil, err
	}
	change := storeChange{c.history, s.config.Cold}
	if err := change.check(s.log); err != nil {
		return nil, err
	}
	former, returned := s.storesBefore()
	if c.present, c.records, err = s.openStore(present, s.config.Cold.CacheBytes); err != nil {
		return nil, err
	}
	if s.recorded() {
		c.records = change.guard(c.records)
		c.claim = claimed.New(c.present)
		c.present = c.claim
	} else if err := s.useDirectory(); err != nil {
		return nil, err
	}
	objects = c.present
	for _, d := range former {
		from, records, err := s.openStore(d, 0)
		if err != nil {
			return nil, err
		}
		o := s.moveFrom(d, moving.Preserve(from), objects)
		o.Settle = s.settle(returned)
		m := moving.New(o)
		c.moves = append(c.moves, move{m, d, from, records})
		objects = m
	}
	return objects, nil
}

// storesBefore lists the former stores, and says when the present one came back.
func (s *Server) storesBefore() (former []coldstore.Description, returned time.Time) {
	former, returned = s.stores.history.Before(s.config.Cold.Store, time.Now())
	if s.neverOnDisk() {
		former = slices.DeleteFunc(former, func(d coldstore.Description) bool { return d.URL == "" })
	}
	return former, returned
}

// errOthers refuses a directory that nobody can claim: the members' own have no manifest.
var errOthers = errors.New("it has cold objects that are not this node's: choose an empty directory")

// useDirectory notes a directory as the present store. It refuses a new one that has objects:
// they would count as copies of this node's.
func (s *Server) useDirectory() error {
	d := s.config.Cold.Store
	if s.stores.history.Knows(d.URL) {
		return s.useStore()
	}
	for object, err := range s.stores.present.List(context.Background(), "") {
		if err != nil || isColdObject(object.Key) {
			return fmt.Errorf("%s: %w", d, cmp.Or(err, errOthers))
		}
	}
	return s.useStore()
}

// neverOnDisk says that the data directory has never had cold objects.
func (s *Server) neverOnDisk() bool {
	_, err := s.env.FS.List(filepath.Join(s.config.Data, withinData))
	return errors.Is(err, fs.ErrNotExist)
}

// useStore notes which store is the present one.
func (s *Server) useStore() error {
	err := s.stores.history.Use(s.config.Cold.Store, time.Now())
	if err == nil && s.neverOnDisk() {
		return s.stores.history.Forget("")
	}
	return err
}

// claimed opens the store when it is known to be this node's. From then on it may have
// objects, and must be remembered. One in S3 has to pass a check first if it is new, or its
// settings have changed.
func (s *Server) claimed(ctx context.Context, own bool) error {
	if own {
		if d := s.config.Cold.Store; d.Shared() && s.stores.history.Present() != d {
			if err := objstore.CheckConditions(ctx, s.stores.records); err != nil {
				return fmt.Errorf("%s: %w", d, err)
			}
		}
		if err := s.useStore(); err != nil {
			s.fail(err)
			return nil
		}
	}
	s.stores.claim.Answer(own)
	return nil
}

// awaitNewStore waits for the first answer of a store that this node did not use last time: it may be
// another's, and ends the server then. One that cannot be reached has answered with its first failure.
func (s *Server) awaitNewStore(ctx context.Context) {
	if s.stores.claim == nil || s.stores.history.Present() == s.config.Cold.Store {
		return
	}
	s.state.At("asking whose " + s.config.Cold.Store.String() + " is")
	select {
	case <-ctx.Done():
	case <-s.stores.claim.Answered():
	}
}

func (c *coldStores) close() {
	for _, closing := range c.closers {
		closing()
	}
	c.closers = nil
}
