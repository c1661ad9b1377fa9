package server

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"ursula/core/httpapi/ports"

	"ursula/core/base/rpc"

	"ursula/control/admin"
	"ursula/core/cold/manifest"
	"ursula/core/httpapi/problem"
	"ursula/core/node"
)

// backupsPort is the node as the admin API for backups sees it.
type backupsPort struct {
	node    *node.Node
	cluster *member // nil on a standalone node
}

var _ admin.Backups = backupsPort{}

// Backups implements admin.Backups.
func (p backupsPort) Backups(ctx context.Context) (all []admin.Backup, err error) {
	found, err := p.node.Backups(ctx)
	for _, b := range found {
		listed := admin.Backup{Name: b.Name, Request: b.Request, Groups: b.Groups, Of: b.Of, Deleted: b.Gone, Failed: b.Failed}
		for _, key := range slices.Sorted(maps.Keys(b.Damaged)) {
			listed.Missing += b.Damaged[key]
			listed.FirstMissing = cmp.Or(listed.FirstMissing, key)
		}
		all = append(all, listed)
	}
	return all, err
}

// CreateBackup implements admin.Backups.
func (p backupsPort) CreateBackup(ctx context.Context, name, request string) error {
	defer p.tell(ctx)
	return p.node.CreateBackup(ctx, manifest.BackupID{Name: name, Request: request})
}

// DeleteBackup implements admin.Backups.
func (p backupsPort) DeleteBackup(ctx context.Context, name string) error {
	defer p.tell(ctx)
	return p.node.DeleteBackup(ctx, name)
}

// tellTimeout bounds the wait for members that may be dead.
const tellTimeout = time.Second

// tell has the other members look at the backups now. One that does not hear of it looks with
// its next checkpoint.
func (p backupsPort) tell(ctx context.Context) {
	if p.cluster == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	var told sync.WaitGroup
	for _, peer := range p.cluster.Links.PeerIDs() {
		told.Go(func() { _, _ = p.cluster.Links.Call(ctx, peer, rpc.Backups) })
	}
	told.Wait()
}

// answerBackups answers rpc.Backups.
func (c *member) answerBackups(context.Context, string, []byte) ([]byte, error) {
	if c.Reconciler() == nil {
		return nil, rpc.ErrStarting
	}
	c.node.LookAtBackups()
	return nil, nil
}

// openBackups serves the operator's API for backups, if the store has any. A standalone node has
// an admin secret of its own then, as a cluster has.
func (s *Server) openBackups() (err error) {
	if !s.recorded() {
		return nil
	}
	var secret *admin.Secret
	if s.cluster != nil {
		secret = s.cluster.Secret
	} else if s.secret, err = admin.OpenSecret(s.node.Directory(), s.log); err != nil {
		return err
	} else {
		secret = s.secret
	}
	h := admin.NewBackups(backupsPort{s.node, s.cluster}, secret.Get, s.log)
	s.backups.Store(&h)
	return nil
}

// serveBackups answers requests below /v1/backups.
func (s *Server) serveBackups(w http.ResponseWriter, r *http.Request) {
	h := s.backups.Load()
	switch {
	case h != nil:
		(*h).ServeHTTP(w, r)
	case s.opened.Load():
		problem.Write(w, problem.Problem{Status: http.StatusConflict, Code: "no-manifest", Detail: manifest.ErrNone.Error()})
	default:
		ports.Starting(w)
	}
}
