package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"ursula/control/placement"
	"ursula/control/placement/reconciler"
	"ursula/core/base/quota"
	"ursula/core/base/rpc"
	"ursula/core/base/trace"
	"ursula/core/node"
	"ursula/core/node/buckets"
	"ursula/core/node/suspect"
	"ursula/core/replication/forward"
	"ursula/core/routing"
	"ursula/core/store/namespace"
	"ursula/core/subscription"
	"ursula/infra/rpc/transport"
)

// The calls of this package. docs/internals/formats/forward.md describes them.
const (
	transferCall = rpc.JSON[transferRequest, rpc.None](rpc.Transfer)
	takeOverCall = rpc.JSON[takeOverRequest, rpc.None](rpc.TakeOver)
	metadataCall = rpc.JSON[metadataRequest, metadataAnswer](rpc.Metadata)
	countCall    = rpc.JSON[map[string]namespace.Used, namespace.Count](rpc.Count)
	statusCall   = rpc.JSON[rpc.None, placement.Status](rpc.Status)
)

type transferRequest struct {
	Group uint32 `json:"group"`
	To    string `json:"to"`
}

type takeOverRequest struct {
	Subscription string `json:"subscription"`
}

type metadataRequest struct {
	Key     string `json:"key"`
	Version uint64 `json:"version"` // version that the caller knows
}

type metadataAnswer struct {
	Value   []byte `json:"value,omitempty"`
	Version uint64 `json:"version"`
}

// serveNode answers the calls that need an open node.
func serveNode(links *transport.Transport, n *node.Node, edgeKeys []string, listings *quota.Queue, tracer trace.Tracer) {
	nodes, edges := forward.NewServer(n.Peer()), forward.NewServer(forward.ForEdges(n.Peer()))
	nodes.Trace(tracer)
	edges.Trace(tracer)
	ServeGroups(links, nodes, edges)
	serveMetadata(links, func(ctx context.Context, key string, version uint64) ([]byte, uint64, error) {
		return n.ClusterMetadata(key).NextHere(ctx, version)
	}, edgeKeys)
	suspect.Call.Handle(links, func(_ context.Context, leader string, e suspect.Election) (suspect.Answer, error) {
		return n.Host().Suspects().Answer(leader, e), nil
	})
	countCall.Handle(links, func(_ context.Context, _ string, totals map[string]namespace.Used) (namespace.Count, error) {
		return n.BucketPolicy().Count(totals), nil
	})
	links.Handle(rpc.Buckets, func(ctx context.Context, _ string, payload []byte) ([]byte, error) {
		return buckets.Answer(ctx, n.Buckets(), listings, payload)
	})
}

// refuseGroups answers calls about groups until the node is open. Unlike the transport's own
// refusal, it tells the sender of a command that the command had no effect.
func refuseGroups(mux rpc.Mux) {
	for _, m := range forward.Methods() {
		mux.Handle(m, func(context.Context, string, []byte) ([]byte, error) { return forward.NotServing(m) })
	}
}

// ServeGroups registers the handlers of calls about groups, with separate servers for nodes and
// edges.
func ServeGroups(links *transport.Transport, nodes, edges *forward.Server) {
	server := func(from string) *forward.Server {
		if transport.IsEdge(from) {
			return edges
		}
		return nodes
	}
	for _, m := range forward.Methods() {
		links.Handle(m, func(ctx context.Context, from string, payload []byte) ([]byte, error) {
			return server(from).Answer(ctx, m, from, payload)
		})
	}
	links.HandleInline(rpc.ReadIndex, nodes.ReadIndexPromptly)
	links.HandleInline(rpc.Advance, func(from string, payload []byte) ([]byte, bool) {
		answer, err := nodes.Advance(context.Background(), from, payload)
		return answer, err == nil
	})
	links.HandleAsync(rpc.Propose, func(from string, payload []byte, reply *transport.Reply) bool {
		return server(from).Begin(payload, reply)
	})
	links.HandleAsync(rpc.ProposeAll, func(from string, payload []byte, reply *transport.Reply) bool {
		return server(from).BeginAll(payload, reply)
	})
}

func askCount(c rpc.Caller) func(context.Context, string, map[string]namespace.Used) (namespace.Count, error) {
	return func(ctx context.Context, member string, totals map[string]namespace.Used) (namespace.Count, error) {
		return countCall.Ask(ctx, c, member, totals)
	}
}

// AskMetadata returns node.Cluster.Metadata, for a member or an edge.
func AskMetadata(c rpc.Caller) func(ctx context.Context, node, key string, version uint64) ([]byte, uint64, error) {
	return func(ctx context.Context, node, key string, version uint64) ([]byte, uint64, error) {
		answer, err := metadataCall.Ask(ctx, c, node, metadataRequest{key, version})
		if err != nil {
			return nil, version, err
		}
		return answer.Value, answer.Version, nil
	}
}

var errPrivateMetadata = errors.New("edges may read the map of slots only")

// serveMetadata gives edges only the listed keys, because the admin secret is shared metadata too.
func serveMetadata(mux rpc.Mux, next func(context.Context, string, uint64) ([]byte, uint64, error), edgeKeys []string) {
	edgeKeys = append([]string{routing.RecordKey, namespace.ChangedKey}, edgeKeys...)
	metadataCall.Handle(mux, func(ctx context.Context, from string, r metadataRequest) (a metadataAnswer, err error) {
		if transport.IsEdge(from) && !slices.Contains(edgeKeys, r.Key) {
			return a, errPrivateMetadata
		}
		a.Value, a.Version, err = next(ctx, r.Key, r.Version)
		return a, err
	})
}

// serveReconciler describes this member to other members and the cluster to edges, and transfers
// leaderships on request.
func serveReconciler(mux rpc.Mux, r *reconciler.Reconciler) {
	mux.Handle(rpc.Report, func(context.Context, string, []byte) ([]byte, error) { return r.Report().Encode() })
	statusCall.Handle(mux, func(context.Context, string, rpc.None) (placement.Status, error) { return r.CurrentStatus(), nil })
	transferCall.Handle(mux, func(ctx context.Context, _ string, t transferRequest) (rpc.None, error) {
		return rpc.None{}, r.Transfer(ctx, t.Group, t.To)
	})
}

// reporters are the other members, as the reconciler sees them.
type reporters struct{ calls rpc.Caller }

// Report implements reconciler.Peers.
func (r reporters) Report(ctx context.Context, id string) (placement.Report, error) {
	answer, err := r.calls.Call(ctx, id, rpc.Report)
	if err != nil {
		return placement.Report{}, err
	}
	return placement.DecodeReport(answer)
}

// handOverTimeout bounds the wait for the node that drives a subscription.
const handOverTimeout = 5 * time.Second

var errNoDriver = errors.New("nobody else is known to drive it")

// HandOver returns subscription.Options.HandOver. It notifies the node that leads a subscription's
// group, which answers with an error unless it drives the subscription.
func HandOver(c rpc.Caller, leader func(home string) (node string, here bool)) func(ctx context.Context, id string) error {
	return func(ctx context.Context, id string) error {
		node, here := leader(subscription.Home(id))
		if here || node == "" {
			return errNoDriver
		}
		ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
		defer cancel()
		_, err := takeOverCall.Ask(ctx, c, node, takeOverRequest{id})
		return err
	}
}

// ServeHandOver answers the HandOver of other nodes.
func ServeHandOver(mux rpc.Mux, m *subscription.Manager) {
	takeOverCall.Handle(mux, func(ctx context.Context, _ string, r takeOverRequest) (rpc.None, error) {
		return rpc.None{}, m.TakeOver(ctx, r.Subscription)
	})
}
