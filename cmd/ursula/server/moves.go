package server

import (
	"context"
	"slices"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/control/admin"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/moving"
	"ursula/core/objstore/peerstore"
)

// move is one from a former store.
type move struct {
	*moving.Store
	from    coldstore.Description
	store   objstore.Store       // the former store, including what the move has hidden
	records objstore.Conditional // the same; nil for the data directory
}

func (s *Server) moveFrom(d coldstore.Description, former, present objstore.Store) moving.Options {
	o := moving.Options{
		Present: present, Former: former, FormerFirst: !d.Shared(), First: s.leadsGroupOf,
		Moves: isColdObject, Records: isRecord, MaxObject: peerstore.DefaultMaxObject, Backups: manifest.BackupsPrefix,
		Owns: manifest.IsStoreKey, Logger: s.log.With("from", d.String(), "to", s.config.Cold.Store.String()),
	}
	if s.recorded() {
		o.Along = []string{coldobject.PrivatePrefix, manifest.BackupsPrefix}
	}
	if d.Shared() && s.cluster != nil {
		o.Needed = func() bool { return !s.cluster.abandoned(d.URL) }
	}
	return o
}

// signatureLife is how long S3 accepts a request after it was signed.
const signatureLife = 15 * time.Minute

// settle is how long the store may still get deletions from a process that was leaving it.
func (s *Server) settle(returned time.Time) time.Duration {
	if s.config.Cold.Store.Shared() && !returned.IsZero() {
		return min(max(signatureLife-time.Since(returned), 0), signatureLife)
	}
	return 0
}

// leadsGroupOf says that this node is the one to move an object. The others find it in the
// new store then.
func (s *Server) leadsGroupOf(key string) bool {
	id, _ := coldobject.ParseKey(key)
	return s.node.Leads(id.Group)
}

// leavesShared says that one of the former stores is one that nodes share.
func (c *coldStores) leavesShared() bool {
	return slices.ContainsFunc(c.moves, func(m move) bool { return m.from.Shared() })
}

// moved says that the present store has everything.
func (c *coldStores) moved() bool {
	return !slices.ContainsFunc(c.moves, func(m move) bool { return !m.Stats().Over })
}

// moving counts the objects that still have to come from former stores.
func (c *coldStores) moving() (n int64) {
	for _, m := range c.moves {
		n += m.Stats().Left
	}
	return n
}

func isColdObject(key string) bool {
	_, ok := coldobject.ParseKey(key)
	return ok
}

// isRecord says that a key is of what a store says about itself and its objects.
func isRecord(key string) bool {
	return manifest.IsStoreKey(key) && !isColdObject(key) && !manifest.IsBackupKey(key)
}

// run moves what lies in former stores, by the state of the node.
func (c *coldStores) run(s *Server) error {
	former, err := s.openFormerStores()
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	c.stop = stop
	if s.secret != nil {
		c.running.Go(func() { s.secret.Learn(ctx, s.node.ClusterMetadata(admin.RecordKey)) })
	}
	if s.cluster != nil {
		c.watching.Go(func() { warnOfOtherStores(ctx, s.config.Cold.Store, s.cluster.seen, s.log) })
	}
	for _, m := range c.moves {
		c.running.Go(func() {
			if !m.Run(ctx, s.node) {
				return
			}
			if err := former.retire(ctx, m); err != nil {
				s.log.Warn("failed to record the completed store migration; the next start checks it again", "error", err)
			}
		})
	}
	return nil
}

// end ends the moves. It comes before the end of the node, which closes the stores.
func (c *coldStores) end() {
	if c.stop != nil {
		c.stop()
		c.running.Wait()
		c.watching.Wait()
	}
}
