package server

import (
	"net/http"
	"strings"

	"ursula/core/httpapi"
	"ursula/core/httpapi/access/guard"
	"ursula/core/node"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/observed"
	"ursula/infra/otel"
)

func newTelemetry(s *Server) (*otel.Telemetry, error) {
	return otel.Open(otel.Options{
		Snapshot: s.snapshot, Cluster: s.clusterSnapshot, Edge: s.config.Edge(), Routes: routes(), Logger: s.log,
		Push: s.config.Traces.Metrics, PushURL: s.config.Traces.MetricsURL, Deprecated: s.deprecatedCounts,
		Traces: otel.TraceOptions{
			Endpoint: s.config.Traces.Endpoint, Sample: s.config.Traces.Sample, Instance: s.config.Cluster.NodeID,
			URL: s.config.Traces.TracesURL, Off: s.config.Traces.NoTraces, IgnoreParent: s.config.Traces.IgnoreParent,
		},
	})
}

// snapshot is what the server tells about itself, once everything behind it is
// open. Until then only the journal's syncs are told, which recovery waits for.
func (s *Server) snapshot() (otel.Snapshot, bool) {
	if !s.opened.Load() {
		return otel.Snapshot{}, false
	}
	told := tell(s.node.Stats())
	told.Store = tellStore(s.store.Stats())
	told.Health = s.monitor.metrics()
	if s.copies != nil {
		told.Copies, told.Store.S3 = tellCopies(s.copies.Stats()), 1
	}
	if s.unready() == "" {
		told.Ready = 1
	}
	told.StreamLimit = int64(s.config.Limits.Streams)
	told.Cold.Moving = s.stores.moving()
	told.Memory.Limit = s.hotMark(s.config.Hot.RejectAt)
	told.Readers = otel.Readers{
		Live:    int64(s.handler.LiveReaders()),
		Watches: int64(s.hub.Watches()),
	}
	if g, ok := s.access.(*guard.Guard); ok {
		told.Refused = g.Refused()
	}
	if s.issuer != nil && s.issuer.Problem() != nil {
		told.KeysMissing = 1
	}
	if l := s.clients.Load(); l != nil {
		c := l.Stats()
		told.Connections = otel.Connections{
			Open: int64(c.Open), Limit: int64(s.connections), Evicted: c.Evicted, Refused: c.Refused,
		}
	}
	return told, true
}

// tell translates a node's figures.
func tell(n node.Stats) otel.Snapshot {
	return otel.Snapshot{
		Groups: int64(n.Groups), Leading: int64(n.Leading), Streams: int64(n.Streams), Expired: int64(n.Expired),
		ClockJumps: int64(n.ClockJumps),
		Memory:     otel.Memory{Hot: n.Hot, Unflushed: n.Pending},
		Cold:       tellCold(&n),
		Journal: otel.Journal{
			Segments: int64(n.Journal.Segments), Records: int64(n.Journal.Records),
			Disk: n.JournalDisk, Live: n.JournalLive,
		},
	}
}

func tellCold(n *node.Stats) otel.Cold {
	f := &n.Flush
	return otel.Cold{
		Objects: int64(n.Objects), Bytes: n.Cold,
		FlushedObjects: f.Objects, FlushedBytes: f.ObjectBytes, FlushedStream: f.StreamBytes, Evicted: f.EvictedBytes,
		CompactedObjects: f.Compactions, CompactedStream: f.CompactedBytes,
		Deleted: f.Deleted, Orphans: f.Orphans, Damaged: n.Damaged, CommitFailures: f.CommitFailures,
	}
}

func tellStore(s observed.Stats) otel.Store {
	told := otel.Store{
		Reads: s[observed.Get].Count + s[observed.Stat].Count, ReadBytes: s[observed.Get].Bytes,
		Puts: s[observed.Put].Count, PutBytes: s[observed.Put].Bytes,
		Deletes: s[observed.Delete].Count, Lists: s[observed.List].Count,
	}
	for _, c := range s {
		told.Failures += c.Failures
	}
	return told
}

func tellCopies(s blockcache.Stats) otel.Copies {
	return otel.Copies{
		Memory: s.MemoryBytes, Disk: s.DiskBytes,
		FromMemory: s.Memory.Count, FromDisk: s.Disk.Count, Missed: s.Waits.Count + s.Alone,
		ReadBytes: s.Memory.Bytes + s.Disk.Bytes, Hedges: s.Hedges, DiskFailures: s.DiskFailures,
	}
}

// The routes whose requests are counted apart.
const (
	routeStream = iota
	routeLive
	routeControl
	routeOther
)

func routes() otel.Routes {
	return otel.Routes{Names: []string{"stream", "live", "control", "other"}, Of: routeOf, Template: templateOf}
}

// routeOf tells requests apart by how long they may take: a live reader waits
// as long as nothing happens.
func routeOf(r *http.Request) int {
	path, builtIn := strings.CutPrefix(r.URL.Path, httpapi.Root)
	below, inBucket := httpapi.CutBucket(r.URL.Path)
	switch {
	case !builtIn && !inBucket:
		return routeOther
	case inBucket && below == "", builtIn && (path == "__ds" || strings.HasPrefix(path, "__ds/")):
		return routeControl
	case r.Method == http.MethodGet && asksLive(r.URL.RawQuery):
		return routeLive
	}
	return routeStream
}

// templateOf returns the path of a request without the names in it, "" for one outside the protocol.
func templateOf(r *http.Request) string {
	below, inBucket := httpapi.CutBucket(r.URL.Path)
	switch route := routeOf(r); {
	case route == routeOther:
		return ""
	case inBucket && below == "":
		return "/{bucket}"
	case inBucket:
		return "/{bucket}/{path}"
	case route == routeControl:
		return httpapi.Root + "__ds/{path}"
	}
	return httpapi.Root + "{path}"
}

// asksLive looks for the parameter without parsing the query, which the
// protocol does anyway.
func asksLive(query string) bool {
	return strings.HasPrefix(query, "live=") || strings.Contains(query, "&live=")
}
