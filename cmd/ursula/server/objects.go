package server

import (
	"context"
	"errors"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"sync/atomic"

	"ursula/core/base/rpc"

	"ursula/control/membership"
	"ursula/control/placement/place"
	"ursula/core/cold/coldobject"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/peerstore"
	"ursula/infra/rpc/objecthttp"
)

// objects is the part of the cold store that this node serves to the others, and
// what brings it the rest.
type objects struct {
	local  objstore.Store
	client *objecthttp.Client
	server *objecthttp.Server
	reads  *objecthttp.Server               // for edges
	mirror atomic.Pointer[peerstore.Mirror] // nil until the node is open
	idle   atomic.Bool                      // the mirror was, when it was looked at last
}

func (o *objects) close() error {
	if o.server == nil {
		return nil
	}
	o.client.Close()
	return errors.Join(o.server.Close(), o.reads.Close())
}

// openObjects opens the store of the cold objects: this node's own, or one that it shares,
// and in a cluster the directories of the other members.
func (s *Server) openObjects() (node.Objects, error) {
	local, err := s.openLocalObjects()
	if err != nil {
		return nil, err
	}
	objects := local
	if s.cluster != nil {
		s.cluster.monitor = s.monitor
		objects = s.cluster.shareObjects(local)
	}
	objects = s.observe(objects)
	if copies, ok := local.(objstore.Copies); ok && s.recorded() {
		return recordedObjects{objects, s.stores.records, copies}, nil
	}
	return objects, nil
}

// recorded says that one store has all objects, and room for a manifest.
func (s *Server) recorded() bool {
	return s.stores.records != nil && (s.cluster == nil || s.config.Cold.Store.Shared())
}

// openLocalObjects opens the stores of this node alone.
func (s *Server) openLocalObjects() (node.Objects, error) {
	if !s.config.Engine.Durable() {
		return dirstore.Open(dirstore.Options{FS: s.env.FS, Dir: filepath.Join(s.config.Data, "volatile"), Volatile: true})
	}
	return s.openColdStores()
}

// sharedObjects are closed before the directory below them.
type sharedObjects struct {
	*peerstore.Store
	local node.Objects
}

// Close implements node.Objects.
func (o sharedObjects) Close() {
	o.Store.Close()
	o.local.Close()
}

func (c *member) shareObjects(local node.Objects) node.Objects {
	o := &c.objects
	o.local = local
	o.client = objecthttp.NewClient(objecthttp.ClientOptions{
		Dial: func(ctx context.Context, peer string) (net.Conn, error) {
			return c.Links.Open(ctx, peer, rpc.ServiceObjects)
		},
	})
	served := objstore.Store(local)
	if c.store.Shared() {
		served = pushed{local}
	}
	o.server = c.serveObjects(rpc.ServiceObjects, served)
	o.reads = c.serveObjects(rpc.ServiceReads, readOnly{served})
	return sharedObjects{
		peerstore.New(peerstore.Options{Local: c.withPeerReads(local), Remote: o.client, Peers: c.holders, Logger: c.log}), local,
	}
}

// serveObjects serves a bucket to those who open streams to a service.
func (c *member) serveObjects(service rpc.Service, b objstore.Store) *objecthttp.Server {
	server := objecthttp.NewServer(objecthttp.ServerOptions{Bucket: b, Logger: c.log})
	go func() {
		if err := server.Serve(c.Links.Service(service)); err != nil && !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			c.log.Error("cluster: objects are not served to others any more", "service", service, "error", err)
		}
	}()
	return server
}

func (c *member) mirrorObjects(n *node.Node) {
	c.objects.mirror.Store(peerstore.NewMirror(peerstore.MirrorOptions{
		Local: c.ownCopies(), Remote: c.objects.client, Peers: c.holders, Catalog: mirrored{n, c}, Logger: c.log,
		Pushed: func() bool { return !c.joins() },
	}))
}

// joins says that this node is on its way into the cluster: the others do not push
// objects to it yet.
func (c *member) joins() bool {
	m, _ := c.Members.List().Find(c.config.NodeID)
	return m.State == membership.Joining
}

// cold is how far this node's copies are. One that joins is not counted on before it
// has looked for everything that its state names; on others a change that was not
// looked at for a moment means nothing.
func (c *member) cold() place.Cold {
	m := c.objects.mirror.Load()
	if m == nil {
		return place.Cold{Unseen: int64(c.node.Groups())}
	}
	c.wake(m)
	cold := place.Cold{}
	if s := m.Stats(); !c.shares() {
		cold = place.Cold{Unseen: s.Unseen, Missing: s.Missing, Lost: s.Lost}
		if c.joins() {
			cold.Unseen = max(s.Unseen, s.Due)
		}
	}
	if c.store.Shared() {
		cold.Store, cold.Moving = c.store.URL, !c.stores.moved()
		if !c.stores.claim.Own() { // such as with wrong credentials: the next node must not follow
			cold.Unseen = int64(c.node.Groups())
		}
	}
	return cold
}

// flushed implements node.Cluster's Flushed. Before there is a mirror nothing is
// missed: it begins with a look at everything.
func (c *member) flushed(prefix string) {
	if m := c.objects.mirror.Load(); m != nil && !c.idle() {
		m.Kick(prefix)
	}
}

// founders names the others that the cluster began with.
func (c *member) founders() (ids []string) {
	for _, f := range c.Members.Founders() {
		if f.ID != c.config.NodeID {
			ids = append(ids, f.ID)
		}
	}
	return ids
}

// holders names the other members that are to have a cold object: those that have its group,
// unless all find it in the store that they share.
func (c *member) holders(key string) []string {
	if c.shares() {
		return nil
	}
	id, _ := coldobject.ParseKey(key)
	return c.others(c.Members.Placement().Of(id.Group, c.voters()))
}

// others are some nodes without this one.
func (c *member) others(ids []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return id == c.config.NodeID })
}

// voters names the other members that vote, or will have voted before they are
// counted on.
func (c *member) voters() (ids []string) {
	if c.Members.List().Version == 0 {
		return c.founders()
	}
	for _, m := range c.Members.List().Members {
		if m.ID != c.config.NodeID && m.State != membership.Joining {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
