package otel

import (
	"slices"

	"go.opentelemetry.io/otel/attribute"

	"ursula/infra/rpc/transport"
)

// reportFunc reports one value with its labels.
type reportFunc func(value int64, labels ...attribute.KeyValue)

// labelled defines a metric that is read from a T and may have labels.
type labelled[T any] struct {
	name    string
	unit    string
	counter bool
	help    string
	each    func(*T, reportFunc)
}

type clusterMetric = labelled[Cluster]

// clusterCatalog lists the cluster metrics of a member or an edge. Their labels have low
// cardinality: member ids, connection classes and outcomes.
func clusterCatalog(edge bool) []clusterMetric {
	all := append(forwardSeries(), peerSeries()...)
	if edge {
		return append(all, edgeSeries()...)
	}
	return slices.Concat(all, groupSeries(), copySeries())
}

func edgeSeries() []clusterMetric {
	return []clusterMetric{
		{"ursula.edge.members", "{member}", false, "Members of the cluster that this edge knows.",
			plain(func(c *Cluster) int64 { return c.Edge.Members })},
		{"ursula.edge.view.age", "s", false, "Time since this edge last received the member list.",
			plain(func(c *Cluster) int64 { return c.Edge.ViewAge })},
		{"ursula.edge.hearing", "", false, "1 while this edge receives tail events, and changes from every leader and all members but one, else 0.",
			plain(func(c *Cluster) int64 { return oneIf(c.Edge.Hearing) })},
		{"ursula.edge.queries", "{query}", true, "Stream queries that this edge sent to members for its readers.",
			plain(func(c *Cluster) int64 { return int64(c.Node.Plans.Queries) })},
		{"ursula.edge.query.calls", "{call}", true, "Calls with stream queries; one call can carry several, and identical queries are merged.",
			plain(func(c *Cluster) int64 { return int64(c.Node.Plans.Calls) })},
		{"ursula.edge.direct.reads", "{read}", true, "Reads that this edge served from the object store without a member.",
			plain(func(c *Cluster) int64 { return c.Edge.DirectReads })},
	}
}

// plain reports a value without labels, unless it is Absent.
func plain(value func(*Cluster) int64) func(*Cluster, reportFunc) {
	return func(c *Cluster, report reportFunc) {
		if v := value(c); v != Absent {
			report(v)
		}
	}
}

func groupSeries() []clusterMetric {
	return []clusterMetric{
		{"ursula.groups.leaderless", "{group}", false, "Groups whose leader this server does not know.",
			plain(func(c *Cluster) int64 { return int64(c.Node.Leaderless) })},
		{"ursula.groups.unserved", "{group}", false, "Groups without a leader that this server can reach.",
			plain(func(c *Cluster) int64 { return c.Unserved })},
		{"ursula.groups.moving", "{group}", false, "Groups in the cluster whose replicas are moving.",
			plain(func(c *Cluster) int64 { return c.Moving })},
		{"ursula.groups.splitting", "{group}", false, "Groups in the cluster that are splitting.",
			plain(func(c *Cluster) int64 { return c.Splitting })},
		{"ursula.groups.weakened", "{group}", false, "Under-replicated groups in the cluster.",
			plain(func(c *Cluster) int64 { return c.UnderReplicated })},
		{"ursula.replica.lag", "{entry}", false, "Largest lag of this server's replicas behind their leaders, in log entries.",
			plain(func(c *Cluster) int64 { return c.Lag })},
		{"ursula.replicas.behind", "{replica}", false, "Replicas of this server that have not caught up, so that their groups could not depend on them.",
			plain(func(c *Cluster) int64 { return c.Behind })},
		{"ursula.elections.begun", "{election}", true, "Times that this server became a candidate in a group.",
			plain(func(c *Cluster) int64 { return int64(c.Node.Elections.Begun) })},
		{"ursula.elections.won", "{election}", true, "Times that this server was elected in a group.",
			plain(func(c *Cluster) int64 { return int64(c.Node.Elections.Won) })},
		{"ursula.leader.changes", "{change}", true, "Changes of a group's leader that this server noticed.",
			plain(func(c *Cluster) int64 { return int64(c.Node.Elections.Changes) })},
		{"ursula.snapshots.sent", "{snapshot}", true, "Snapshots sent to followers that were too far behind.",
			plain(func(c *Cluster) int64 { return int64(c.Snapshots.Sent) })},
		{"ursula.snapshots.received", "{snapshot}", true, "Snapshots received from leaders.",
			plain(func(c *Cluster) int64 { return int64(c.Snapshots.Received) })},
		{"ursula.read.index.requests", "{request}", true, "Read-index requests to other servers, which linearizable reads need.",
			plain(func(c *Cluster) int64 { return int64(c.Node.ReadIndex.Requests) })},
		{"ursula.read.index.calls", "{call}", true, "Calls with read-index requests; one call can carry several.",
			plain(func(c *Cluster) int64 { return int64(c.Node.ReadIndex.Calls) })},
	}
}

func forwardSeries() []clusterMetric {
	return []clusterMetric{
		{"ursula.forward.commands", "{command}", true, "Commands forwarded to a group's leader.", outcomes},
		{"ursula.forward.repeats", "{command}", true, "Forwarded commands that were sent again.",
			plain(func(c *Cluster) int64 { return int64(c.Node.Forward.Repeated) })},
	}
}

func outcomes(c *Cluster, report reportFunc) {
	outcome := func(name string) attribute.KeyValue { return attribute.String("outcome", name) }
	report(int64(c.Node.Forward.Done), outcome("done"))
	report(int64(c.Node.Forward.NoLeader), outcome("no_leader"))
	report(int64(c.Node.Forward.Unknown), outcome("unknown"))
	report(int64(c.Node.Forward.Refused), outcome("refused"))
}

func copySeries() []clusterMetric {
	return []clusterMetric{
		{"ursula.mirror.missing", "{object}", false, "Cold objects that this server lacks a copy of; at least 1 until it has checked all groups.",
			plain(func(c *Cluster) int64 { return int64(c.Mirror.Missing) })},
		{"ursula.mirror.lost", "{object}", false, "Cold objects of which no server has a good copy.",
			plain(func(c *Cluster) int64 { return int64(c.Mirror.Lost) })},
		{"ursula.mirror.fetched", "{object}", true, "Cold objects fetched from other servers.",
			plain(func(c *Cluster) int64 { return int64(c.Mirror.Fetched) })},
		{"ursula.mirror.failures", "{failure}", true, "Fetches of cold objects that failed.",
			plain(func(c *Cluster) int64 { return int64(c.Mirror.Failures) })},
		{"ursula.tails.routes", "{route}", false, "Other servers with which tail events are exchanged.",
			plain(func(c *Cluster) int64 { return int64(c.Tails.Routes) })},
		{"ursula.tails.sent", "{event}", true, "Tail events sent to servers with waiting readers.",
			plain(func(c *Cluster) int64 { return int64(c.Tails.Published) })},
		{"ursula.tails.received", "{event}", true, "Tail events received for readers here.",
			plain(func(c *Cluster) int64 { return int64(c.Tails.Received) })},
		{"ursula.tails.used", "{event}", true, "Tail events that readers got before this server's replica had them.",
			plain(func(c *Cluster) int64 { return c.TailsUsed })},
		{"ursula.tails.dropped", "{event}", true, "Tail events not sent, because the queue was full or there was no connection.",
			plain(func(c *Cluster) int64 { return int64(c.Tails.Dropped) })},
	}
}

func peerSeries() []clusterMetric {
	return []clusterMetric{
		{"ursula.peer.up", "", false, "1 while this server is connected to another one, else 0.",
			links(func(l *transport.LinkStatus) int64 { return oneIf(l.Connected) })},
		{"ursula.peer.received", bytes, true, "Bytes received on connections that this server dialed.",
			links(func(l *transport.LinkStatus) int64 { return int64(l.BytesIn) })},
		{"ursula.peer.sent", bytes, true, "Bytes sent on connections that this server dialed.",
			links(func(l *transport.LinkStatus) int64 { return int64(l.BytesOut) })},
		{"ursula.peer.calls", "{call}", true, "Completed calls to another server.",
			peers(func(p *transport.PeerStatus) int64 { return int64(p.Calls.Ended) })},
		{"ursula.peer.call.failures", "{call}", true, "Calls to another server that got no answer, or an error.",
			peers(func(p *transport.PeerStatus) int64 { return int64(p.Calls.Failed) })},
		{"ursula.peer.calls.pending", "{call}", false, "Calls to another server that are in progress.",
			peers(func(p *transport.PeerStatus) int64 { return int64(p.Calls.Pending) })},
	}
}

func peers(value func(*transport.PeerStatus) int64) func(*Cluster, reportFunc) {
	return func(c *Cluster, report reportFunc) {
		for i := range c.Peers {
			report(value(&c.Peers[i]), attribute.String("peer", c.Peers[i].ID))
		}
	}
}

func links(value func(*transport.LinkStatus) int64) func(*Cluster, reportFunc) {
	return func(c *Cluster, report reportFunc) {
		for _, p := range c.Peers {
			for i := range p.Links {
				l := &p.Links[i]
				report(value(l), attribute.String("peer", p.ID), attribute.String("class", l.Class.String()))
			}
		}
	}
}
