package otel

// Cluster is what a member or an edge of a cluster knows of the members, and has done with them
// since it started. What counts events only grows.
type Cluster struct {
	Leaderless int64 // groups whose leader is not known here
	Unserved   int64 // groups without a leader that answers
	Lag        int64 // log entries, the most of any replica here
	Moving     int64 // groups whose replicas change, or are about to
	Splitting  int64 // groups that are about to give slots to a new one
	Weakened   int64 // groups of which fewer replicas answer than there are to be

	ElectionsBegun int64
	ElectionsWon   int64
	LeaderChanges  int64

	SnapshotsSent     int64
	SnapshotsReceived int64

	Forward Forward
	Reads   Reads
	Mirror  Mirror
	Tails   Tails
	Edge    Edge
	Peers   []Peer // few: each costs some series
}

// Edge is what an edge knows of its cluster. Of the others, it has Forward and Peers.
type Edge struct {
	Members int64
	ViewAge int64 // seconds since a member told who they are
	Hearing int64 // 1 while it hears of all that changes, else 0
	Queries int64 // about streams, to members
	Calls   int64 // that carried them
	Direct  int64 // answers that needed no member
}

// Forward is the commands that were sent to other nodes, by what became of them.
type Forward struct {
	Done     int64
	NoLeader int64
	Unknown  int64
	Refused  int64
	Repeated int64 // not one of the others: commands that were tried again
}

// Reads are what reads asked of other nodes.
type Reads struct {
	Requests int64
	Calls    int64 // that carried them
}

// Mirror is the copies of cold objects on this node.
type Mirror struct {
	Missing  int64
	Lost     int64
	Fetched  int64
	Failures int64
}

// Tails are the tail events between nodes.
type Tails struct {
	Routes   int64
	Sent     int64
	Received int64
	Used     int64
	Dropped  int64
}

// Peer is another node.
type Peer struct {
	ID           string
	Links        []Link // one of each class
	Calls        int64
	CallFailures int64
	CallsPending int64
}

// Link is the connections of a class that this node dialed.
type Link struct {
	Class    string
	Up       bool
	Received int64 // bytes
	Sent     int64 // bytes
}

// Health is what is wrong with a server's object store and certificates. Flags are 0 or 1.
type Health struct {
	Problems       int64
	StoreFailing   int64
	Lag, LagLimit  int64 // seconds
	MissingObjects int64
	DamagedRoots   int64

	CertificateRemaining int64 // seconds, or Absent
	CertificateExpiring  int64
}

// Absent is the value of a metric that is left out of a scrape.
const Absent = -1 << 63

func healthMetrics(edge bool) []figure {
	all := []figure{
		{"ursula.health.problems", "{problem}", false, "Problems with the object store and certificates that this server reports.",
			func(s *Snapshot) int64 { return s.Health.Problems }},
		{"ursula.store.failing", "", false, "1 while requests of this server to the object store keep failing, else 0.",
			func(s *Snapshot) int64 { return s.Health.StoreFailing }},
		{"ursula.certificate.remaining", "s", false, "Time until the first TLS certificate of this server expires. Absent without TLS.",
			func(s *Snapshot) int64 { return s.Health.CertificateRemaining }},
		{"ursula.certificate.expiring", "", false, "1 if a TLS certificate has expired or should have been renewed by now, else 0.",
			func(s *Snapshot) int64 { return s.Health.CertificateExpiring }},
	}
	if edge {
		return all
	}
	return append(all, []figure{
		{"ursula.store.lag", "s", false, "Age of the oldest change that is not in the object store, in the groups that this node leads.",
			func(s *Snapshot) int64 { return s.Health.Lag }},
		{"ursula.store.lag.limit", "s", false, "Lag above which checkpoints are overdue; 0 without checkpoints.",
			func(s *Snapshot) int64 { return s.Health.LagLimit }},
		{"ursula.store.missing.objects", "{object}", false, "Cold objects that are needed and known to be missing or damaged.",
			func(s *Snapshot) int64 { return s.Health.MissingObjects }},
		{"ursula.store.damaged.roots", "{root}", false, "Manifest roots of groups that this node leads that are missing or damaged.",
			func(s *Snapshot) int64 { return s.Health.DamagedRoots }},
	}...)
}
