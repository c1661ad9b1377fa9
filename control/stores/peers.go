package stores

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/base/backoff"
	"ursula/core/base/rpc"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/peerstore"
	"ursula/infra/rpc/objecthttp"
)

const (
	// compareStoresEvery is the time between two comparisons with the stores of other members.
	compareStoresEvery = 5 * time.Second
	// warnOfStoresEvery is the time between two warnings that they differ.
	warnOfStoresEvery = 10 * time.Minute
	// reportWait limits the wait for another member's first report before a new store is claimed.
	reportWait = 3 * time.Second
	reportPoll = 20 * time.Millisecond
)

// Cluster is what Peers needs to know about the cluster. Only Links.Open may block.
type Cluster struct {
	Self    string
	Members interface {
		List() membership.List
		InitialMembers() []membership.InitialMember
		Placement() placement.Placement
	}
	Links interface {
		Open(ctx context.Context, peer string, service rpc.Service) (net.Conn, error)
		Service(rpc.Service) net.Listener
	}
	// Status returns the latest reports of all members. It is zero before the first.
	Status func() placement.Status
	// Suspended reports whether this member's disk hangs while another one works. Optional.
	Suspended func() bool
}

// Peers serves a member's objects to the other members and to edges, and fetches those that it
// lacks.
//
// Members keep objects on their own disks or in a store that they share, and during a migration
// some do one and some the other. A member that uses S3 then counts what is there as its own copy,
// accepts copies like any member, and serves those that do not know the store. So every member can
// read every object, and no object is less safe than before. Once all members share a store that
// has everything, there is nothing to exchange.
type Peers struct {
	cluster  Cluster
	stores   *Manager
	location objstore.Location // location of the current store
	log      *slog.Logger

	own     objstore.Store // where this member's copies are
	client  *objecthttp.Client
	servers []*objecthttp.Server
	node    Node
	mirror  atomic.Pointer[peerstore.Mirror] // nil until start
	wasIdle atomic.Bool                      // the exchange was idle at the last report
	running sync.WaitGroup
}

// Join makes the node a member of a cluster. Call it before Open.
func (m *Manager) Join(c Cluster) {
	m.Peers = &Peers{cluster: c, stores: m, location: m.options.Store, log: m.options.Log}
}

// dial creates the client for the other members' stores.
func (p *Peers) dial() {
	p.client = objecthttp.NewClient(objecthttp.ClientOptions{
		Dial: func(ctx context.Context, peer string) (net.Conn, error) {
			return p.cluster.Links.Open(ctx, peer, rpc.ServiceObjects)
		},
	})
}

// open begins to serve the local stores, and returns a store that also uses the other members.
func (p *Peers) open(local objstore.Store) *peerstore.Store {
	served, read := local, local
	if healer := p.stores.healer; healer != nil {
		served = healer.Served()
	}
	if p.location.Shared() {
		served, read = pushTarget{local}, p.withPeerReads(local)
	}
	p.own = p.stores.ownCopies(local)
	p.serve(rpc.ServiceObjects, served)
	p.serve(rpc.ServiceReads, readOnly{served})
	return peerstore.New(peerstore.Options{
		Local:   read,
		Distant: p.location.Shared(),
		Remote:  p.client,
		Peers:   p.Holders,
		Logger:  p.log,
	})
}

func (p *Peers) serve(service rpc.Service, store objstore.Store) {
	server := objecthttp.NewServer(objecthttp.ServerOptions{Receivers: p.stores.options.Receivers, Bucket: store, Logger: p.log, Stalled: p.cluster.Suspended})
	p.servers = append(p.servers, server)
	go func() {
		if err := server.Serve(p.cluster.Links.Service(service)); err != nil && !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			p.log.Error("cluster: objects are not served to others any more", "service", service, "error", err)
		}
	}()
}

// withPeerReads lets a member whose shared store fails read through the others. What it serves
// to them must not be wrapped like this, or requests could circle.
func (p *Peers) withPeerReads(local objstore.Store) objstore.Store {
	readers := func(string) (ids []string) {
		for _, m := range p.others() {
			if m.Cold.Store == p.location.URL && m.Health.Store != placement.StoreFailing {
				ids = append(ids, m.ID)
			}
		}
		return ids
	}
	return &fallback{
		Store:  local,
		peers:  peerstore.New(peerstore.Options{Local: noObjects{}, Remote: p.client, Peers: readers, Logger: p.log}),
		usable: func() bool { return len(readers("")) > 0 },
	}
}

func (p *Peers) start(ctx context.Context, n Node) {
	p.node = n
	if p.location.Shared() {
		n.Size = nil // a repair looks after the objects in a shared store
	}
	mirror := peerstore.NewMirror(peerstore.MirrorOptions{
		Local:   p.own,
		Remote:  p.client,
		Peers:   p.Holders,
		Catalog: mirrorCatalog{n.Catalog, p},
		CatchUp: n.CatchUp,
		Logger:  p.log,
		Pushed:  func() bool { return !p.joining() },
		Fetches: p.stores.options.Receivers / 2,
		Lost:    p.stores.Auditor.NotFound,
		Size:    n.Size,
		Replace: p.stores.healer.Replace, // not called without a healer
	})
	p.mirror.Store(mirror)
	p.running.Go(func() { mirror.Run(ctx) })
	p.running.Go(func() { p.warnOfOtherStores(ctx) })
}

func (p *Peers) close() (err error) {
	p.running.Wait()
	if p.client != nil {
		p.client.Close()
	}
	for _, server := range p.servers {
		err = errors.Join(err, server.Close())
	}
	return err
}

// Mirror returns what fetches the missing copies. It is nil before Manager.Start.
func (p *Peers) Mirror() *peerstore.Mirror { return p.mirror.Load() }

// others returns the latest reports of the other members that answer.
func (p *Peers) others() []placement.MemberStatus {
	return slices.DeleteFunc(slices.Clone(p.cluster.Status().Members), func(m placement.MemberStatus) bool {
		return m.ID == p.cluster.Self || !m.Reachable
	})
}

// Shares reports whether all members share a store that has every object. It ignores unreachable
// members: the store has all that this node's state references, and a member that adds to that
// state is reachable.
func (p *Peers) Shares() bool {
	if p.stores.SharedURL() == "" {
		return false
	}
	members := p.cluster.Status().Members
	return len(members) > 0 && !slices.ContainsFunc(members, func(m placement.MemberStatus) bool {
		return m.ID != p.cluster.Self && m.Reachable && (m.Cold.Store != p.location.URL || m.Cold.Moving)
	})
}

// abandoned reports whether all members have left a formerly shared store: each uses another one,
// or has all objects on its own disk. Migrations wait for that, so it cannot depend on their end.
func (p *Peers) abandoned(url string) bool {
	members := p.cluster.Status().Members
	return len(members) > 0 && !slices.ContainsFunc(members, func(m placement.MemberStatus) bool {
		incomplete := m.Cold.Store == "" && m.Cold != (placement.Cold{})
		return !m.Reachable || incomplete || strings.TrimSuffix(m.Cold.Store, "/") == strings.TrimSuffix(url, "/")
	})
}

// migrating reports whether any member may still read from a former store.
func (p *Peers) migrating() bool {
	return slices.ContainsFunc(p.cluster.Status().Members, func(m placement.MemberStatus) bool { return m.Cold.Moving })
}

// idle reports whether the mirror has nothing to do, as far as is known yet.
func (p *Peers) idle() bool {
	return p.location.Shared() && (len(p.cluster.Status().Members) == 0 || p.Shares())
}

// joining reports whether this node is still joining, so that the others push no objects to it.
func (p *Peers) joining() bool {
	m, _ := p.cluster.Members.List().Find(p.cluster.Self)
	return m.State == membership.Joining
}

// joiningIsolated reports whether this node is joining and reaches no member that has joined. It
// cannot know then whether the shared store has every object: the others may still be migrating.
func (p *Peers) joiningIsolated() bool {
	return p.joining() && !slices.ContainsFunc(p.others(), func(m placement.MemberStatus) bool { return m.State != membership.Joining })
}

// Holders names the other members that must have an object: the replicas of its group, unless all
// find it in the store that they share. For a group that the placement does not list, such as the
// child of a recent split, it names all members that have joined.
func (p *Peers) Holders(key string) []string {
	if p.Shares() {
		return nil
	}
	var voters []string
	if list := p.cluster.Members.List(); list.Version > 0 {
		for _, m := range list.Members {
			if m.State != membership.Joining {
				voters = append(voters, m.ID)
			}
		}
	} else {
		for _, f := range p.cluster.Members.InitialMembers() {
			voters = append(voters, f.ID)
		}
	}
	id, _ := coldobject.ParseKey(key)
	holders := p.cluster.Members.Placement().Of(id.Group, voters)
	if len(holders) == 0 {
		holders = voters
	}
	return slices.DeleteFunc(slices.Clone(holders), func(id string) bool { return id == p.cluster.Self })
}

// Flushed tells the mirror that a group has new objects. Calls before Manager.Start are not needed,
// because the mirror begins by checking everything.
func (p *Peers) Flushed(prefix string) {
	if m := p.Mirror(); m != nil && !p.idle() {
		m.Kick(prefix)
	}
}

// Report describes this member's copies to the others, and wakes the mirror when it is no longer
// idle. Call it after Manager.Start. A joining member reports a group as unseen until it has
// checked every object that the group references. Other members ignore changes that they have not
// checked yet.
func (p *Peers) Report() (cold placement.Cold) {
	if idle := p.idle(); p.wasIdle.Swap(idle) && !idle {
		p.Mirror().KickAll()
	}
	if s := p.Mirror().Stats(); !p.Shares() {
		cold.Unseen = int64(s.Unseen)
		cold.Missing, cold.Lost = p.Mirror().Awaited()
		if p.joining() {
			cold.Unseen = int64(max(s.Unseen, s.Due))
		}
	}
	if p.location.Shared() {
		cold.Store, cold.Moving = p.location.URL, !p.stores.migrated()
		// It may have wrong credentials, for example: a rollout must not go on to the next node.
		if !p.stores.Writable() || p.joiningIsolated() {
			cold.Unseen = int64(p.node.Groups())
		}
	}
	return cold
}

// RemoveForgotten deletes this member's copies of objects that their groups have deleted. The
// mirror does the same within an hour, for a member that missed a deletion.
func (p *Peers) RemoveForgotten(ctx context.Context) error {
	for object, err := range p.own.List(ctx, "") {
		if err == nil && p.node.Catalog.Forgotten(object.Key) {
			err = deletion.LocalCopy(ctx, p.own, p.node.Catalog, object.Key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// warnOfOtherStores warns while another member uses a shared store that this one does not use.
// A new member has no history by which a forgotten --cold could be refused.
func (p *Peers) warnOfOtherStores(ctx context.Context) {
	for pause := compareStoresEvery; backoff.Sleep(ctx, pause) == nil; {
		pause = compareStoresEvery
		if m, ok := p.withOtherStore(); ok {
			p.log.Warn("members use different stores: the groups that this node leads are not written to the other one; "+
				"give all members the same --cold", "store", p.location.Name(), "member", m.ID, "member_store", m.Cold.Store)
			pause = warnOfStoresEvery
		}
	}
}

// withOtherStore returns a member that uses a shared store which this one does not use.
func (p *Peers) withOtherStore() (_ placement.MemberStatus, ok bool) {
	for _, m := range p.others() {
		if m.Cold.Store != "" && m.Cold.Store != p.location.URL {
			return m, true
		}
	}
	return placement.MemberStatus{}, false
}

// checkUnclaimed refuses an empty store if another member has claimed one with the same URL. Such
// members push no copies to each other, so one with a wrong endpoint would keep its objects where
// no other member can read them.
func (p *Peers) checkUnclaimed(ctx context.Context) error {
	if user := p.userOfStore(ctx); user != "" {
		return fmt.Errorf("%w: member %s uses %s, but %s is not there: check --s3-endpoint and AWS_ENDPOINT_URL (this node uses %s)",
			manifest.ErrForeign, user, p.location, manifest.IdentityKey, endpointOf(p.location))
	}
	return nil
}

// userOfStore returns another member that has claimed a store with this member's URL, or "". It
// waits briefly for the first reports.
func (p *Peers) userOfStore(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, reportWait)
	defer cancel()
	for len(p.others()) == 0 && len(p.cluster.Status().Members) != 1 {
		if backoff.Sleep(ctx, reportPoll) != nil {
			break
		}
	}
	for _, m := range p.others() {
		if m.Cold.Store == p.location.URL && m.Cold.Unseen == 0 { // see Report
			return m.ID
		}
	}
	return ""
}

// mirrorCatalog hides all groups while the mirror is idle.
type mirrorCatalog struct {
	peerstore.Catalog
	peers *Peers
}

// Prefixes implements peerstore.Catalog. A mirror under construction counts all groups.
func (m mirrorCatalog) Prefixes() []string {
	if m.peers.Mirror() != nil && m.peers.idle() {
		return nil
	}
	return m.Catalog.Prefixes()
}
