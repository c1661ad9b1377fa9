// Package server is the part of an edge that talks to the cluster. It finds the members, follows
// the member list, decides whether reads go to the nodes or to the object store, and notices when a
// restored cluster replaces the one that it serves.
//
// An edge has no replicas and keeps nothing on disk. The package does not route requests to groups:
// the caller passes in a store.Reader and a store.Writer that do, over Edge.Links.
package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/base/backoff"
	"ursula/core/base/rpc"
	"ursula/core/httpapi/problem"
	"ursula/core/store"
	"ursula/edge/archive"
	"ursula/edge/reads"
	"ursula/edge/view"
	"ursula/infra/rpc/objecthttp"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/nodetls"
)

// PieceBytes is how much of a page an edge holds in memory for each reader. It is twice a node's:
// most bytes come from cached cold objects here, and fewer pieces save a tenth of the CPU time.
const PieceBytes = 256 << 10

// Options configure an edge. Origin, Dial and TLS are optional.
type Options struct {
	ID        string            // id from transport.EdgeID
	Addresses []string          // addresses of some nodes
	Origin    membership.Origin // the only cluster to accept, from a SuccessorError
	Waiting   func(error)       // see view.Options

	Dial func(ctx context.Context, address string) (net.Conn, error)
	TLS  *nodetls.Files
	Log  *slog.Logger

	// See transport.Options.
	Uncompressed bool
	ShortOfCPU   func() bool
}

// Edge is an edge's connection to its cluster.
type Edge struct {
	Links   *transport.Transport
	View    *view.View
	Objects *objecthttp.Client // reads cold objects through the members
	Reads   *reads.Reader      // nil until Start

	options Options
	ctx     context.Context // context of the background loops
	stop    context.CancelFunc
	running sync.WaitGroup
}

// New returns an edge that has not contacted a node yet.
func New(o Options) (_ *Edge, err error) {
	e := &Edge{options: o}
	e.Links, err = transport.New(transport.Options{
		Identity:     e.identity,
		Dial:         o.Dial,
		Admit:        e.admit,
		TLS:          o.TLS,
		Logger:       o.Log,
		Uncompressed: o.Uncompressed,
		ShortOfCPU:   o.ShortOfCPU,
	})
	if err != nil {
		return nil, fmt.Errorf("connect to the cluster: %w", err)
	}
	e.View = view.New(view.Options{Nodes: nodes{o.ID, e.Links}, Addresses: o.Addresses, Origin: o.Origin, Log: o.Log, Waiting: o.Waiting})
	e.Objects = objecthttp.NewClient(objecthttp.ClientOptions{Dial: e.Links.Dialer(rpc.ServiceReads)})
	e.ctx, e.stop = context.WithCancel(context.Background())
	return e, nil
}

func (e *Edge) identity() transport.PeerIdentity {
	id := transport.PeerIdentity{Node: e.options.ID}
	if e.View != nil { // transport.New asks for the id
		id.Cluster = e.View.List().Cluster
	}
	return id
}

func (e *Edge) admit(peer transport.PeerIdentity, _ transport.Class) error {
	err := membership.Admit(e.View.List(), membership.PeerIdentity(e.identity()), membership.PeerIdentity(peer))
	if errors.Is(err, membership.ErrNewcomer) {
		return nil // it is the edge that does not know its cluster yet
	}
	return err
}

// Find waits until a node has sent the member list, and keeps the list current from then on.
func (e *Edge) Find(ctx context.Context) error {
	if err := e.View.Find(ctx); err != nil {
		return err
	}
	e.Go(e.View.Run)
	return nil
}

// Sources say where an edge reads streams.
type Sources struct {
	Nodes store.Reader
	// Archive is the object store that all nodes share. Its Roots are nil if there is none.
	Archive archive.Options
	// Current implements reads.Options.Current.
	Current func() bool
}

// Start sets Reads. It calls fail with a SuccessorError when another cluster replaces this one.
func (e *Edge) Start(from Sources, fail func(error)) error {
	e.Reads = reads.New(reads.Options{
		Nodes:      from.Nodes,
		Reachable:  func() bool { return e.Reachable() != "" },
		Current:    from.Current,
		ServeStale: from.Archive.StaleReads == archive.Serve,
	})
	if from.Archive.Roots != nil {
		e.Go(func(ctx context.Context) { e.openArchive(ctx, from.Archive) })
		e.Go(e.Reads.Run)
	}
	scout, err := newScout(e.options, from.Archive.Roots)
	if err != nil {
		return fmt.Errorf("connect to the cluster: %w", err)
	}
	e.Go(func(ctx context.Context) {
		defer scout.links.Close()
		if next, err := e.View.AwaitSuccessor(ctx, scout); err == nil {
			fail(SuccessorError{next})
		}
	})
	return nil
}

// archivePause is the time between two attempts to open the archive.
const archivePause = time.Second

// openArchive lets Reads use the object store as soon as that has a manifest.
func (e *Edge) openArchive(ctx context.Context, o archive.Options) {
	for warned := false; ; warned = true {
		a, err := archive.Open(ctx, o)
		if err == nil {
			e.Reads.Use(a)
			return
		}
		if !warned {
			e.options.Log.Warn("the nodes answer all reads until the store of cold objects has a manifest", "error", err)
		}
		if backoff.Sleep(ctx, archivePause) != nil {
			return
		}
	}
}

// Reachable returns the id of a connected node, or "" if there is none.
func (e *Edge) Reachable() string {
	for _, id := range e.Links.PeerIDs() {
		if e.Links.Callable(id) {
			return id
		}
	}
	return ""
}

const (
	statusCall = rpc.JSON[rpc.None, placement.Status](rpc.Status)
	// statusTimeout bounds the wait for all members together.
	statusTimeout = 2 * time.Second
)

// Status describes the cluster as one of its members sees it. It reports false if none answers.
func (e *Edge) Status() (placement.Status, bool) {
	ctx, cancel := context.WithTimeout(e.ctx, statusTimeout)
	defer cancel()
	for _, id := range e.View.IDs() {
		if status, err := statusCall.Ask(ctx, e.Links, id, rpc.None{}); err == nil {
			return status, true
		}
	}
	return placement.Status{}, false
}

// Go runs a loop until Stop.
func (e *Edge) Go(loop func(context.Context)) { e.running.Go(func() { loop(e.ctx) }) }

// Stop stops all loops and waits for them.
func (e *Edge) Stop() {
	e.stop()
	e.running.Wait()
}

// Close closes the connections. Call it after Stop.
func (e *Edge) Close() error {
	e.Objects.Close()
	return e.Links.Close()
}

// RefuseAdmin answers requests for the admin API, which only nodes have.
func RefuseAdmin(w http.ResponseWriter, _ *http.Request) {
	problem.Write(w, problem.Problem{Status: http.StatusNotFound, Code: "edge", Detail: "this is an edge: ask the admin port of a node"})
}
