package otel

import (
	"ursula/core/awareness"
	"ursula/core/base/invariants"
	"ursula/core/cold/heal"
	"ursula/core/httpapi/conns"
	"ursula/core/node"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/observed"
	"ursula/core/objstore/peerstore"
	"ursula/core/subscription"
	"ursula/infra/natsd"
	"ursula/infra/rpc/rafttransport"
	"ursula/infra/rpc/transport"
)

// Snapshot is the state of a server at one scrape. It holds the statistics of each component in
// that component's own type, so a counter that is added there needs only a row in catalog.go.
type Snapshot struct {
	Node          node.Stats
	Store         observed.Stats
	Cache         blockcache.Stats // zero unless the object store is in S3
	Connections   conns.Stats
	Subscriptions subscription.Stats
	Heal          heal.Stats
	ChecksumScan  heal.ChecksumScanStats
	Health        Health
	Violations    invariants.Counts

	Ready       bool // the server accepts requests
	S3          bool // the object store is in S3
	KeysMissing bool // no key of the identity provider is known

	HotLimit        int64 // hot bytes at which appends are refused
	ConnectionLimit int64
	Awareness       awareness.Stats
	LiveReaders     int64 // open long-polls and SSE connections
	TailWatches     int64 // watches held by live readers and others
	LogDropped      int64 // lines
	AccessRefused   int64 // requests denied since the start
	ObjectsToMove   int64 // objects still to be copied from a former store
}

// Health describes problems with a server's disk, object store and certificates. Flags are 0 or 1.
type Health struct {
	Problems       int64
	StoreFailing   int64
	Lag, LagLimit  int64 // seconds
	MissingObjects int64
	DamagedRoots   int64
	FilesUnusable  int64
	BackupOverdue  int64
	BackupAgeLimit int64 // seconds; 0 without a schedule

	CertificateRemaining int64 // seconds, or Absent
	CertificateExpiring  int64

	Conditions []Condition
}

// Condition is something that can be wrong with a node.
type Condition struct {
	Name  string
	Holds bool
}

// Absent is the value of a metric that is left out of a scrape.
const Absent = -1 << 63

// Cluster is like Snapshot, for the statistics that only members and edges have. Its rows are in
// clustercatalog.go.
type Cluster struct {
	Node  node.ClusterStats
	Peers []transport.PeerStatus // few: each adds several series

	// Only members have these.
	Snapshots       rafttransport.SnapshotStats
	Mirror          peerstore.MirrorStats
	Tails           natsd.Stats
	TailsUsed       int64 // tail events that reached readers before the local replica had them
	Unserved        int64 // groups without a reachable leader
	Lag             int64 // largest lag of a local replica, in log entries
	Behind          int64 // local replicas that have not caught up
	Moving          int64 // groups whose replicas are being reassigned, or are about to be
	Splitting       int64 // groups that are about to split
	UnderReplicated int64 // groups with fewer reachable replicas than configured

	Edge Edge
}

// Edge describes an edge's view of its cluster.
type Edge struct {
	Members     int64
	ViewAge     int64 // seconds since the member list last arrived
	Hearing     bool  // the edge is notified of all changes
	DirectReads int64 // reads that needed no member
}
