package sim

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/core/base/ask"
	"ursula/core/node/datadir"
	"ursula/integration/lib/wire"
)

// The tests of this file hang one source of a read. Another one must answer within resumeLimit.

func hasEdgesWithCache(c *Cluster) bool {
	return hasEdgesWithStore(c) && c.Plan.Config.Cold.CacheBytes > 0
}

// hangEdgeCache stops the disk of an edge, which has only its block cache.
func (in *incident) hangEdgeCache() bool {
	for _, s := range in.reserve(1, in.cluster.Edges()) {
		return in.onDisk(s, diskFault{of: anyAccess, hang: true}, in.wait)
	}
	return false
}

func TestAnEdgeReadsPastItsHungCacheDisk(t *testing.T) {
	p := scenePlan(3)
	p.Config = p.Config.FitMemory(config.MinMemory)
	p.Edges, p.Config.Cold.Store.URL, p.Config.Cold.CacheBytes = 1, StoreURL, 64<<20
	play(t, p, func(s *scene) {
		edge, old := s.Edges()[0], s.writeOld(16) // more than the cache has memory for
		s.readInTime(edge, old)
		s.readPastDisk(edge, diskFault{of: reads}, func() { s.readInTime(edge, old) })
	})
}

func TestAColdReadGoesPastAHungStore(t *testing.T) {
	p := scenePlan(3)
	p.Edges, p.Config.Cold.Store.URL = 1, StoreURL
	play(t, p, func(s *scene) {
		old := s.writeOld(6)
		for _, reader := range []*Server{s.Edges()[0], s.Nodes()[2]} {
			met := false
			cure := s.AddStoreFault(func(r StoreRequest) (f StoreFault) {
				if r.Server == reader && !r.Write {
					met, f.Delay = true, 30*time.Second // as long as S3 may be silent
				}
				return f
			})
			s.readInTime(reader, old)
			if cure(); !met {
				s.must(fmt.Errorf("%s has not asked the store", reader))
			}
		}
	})
}

func TestAColdReadGoesPastAHungDirectory(t *testing.T) {
	play(t, scenePlan(3), func(s *scene) {
		sick, old := s.Nodes()[0], s.writeOld(6)
		s.readPastDisk(sick, diskFault{of: reads, files: "/cold"}, func() { s.readInTime(sick, old) })
	})
}

func TestAReadGoesPastAHungIndex(t *testing.T) {
	p := scenePlan(3)
	p.Config.Limits.CacheStreams, p.Config.Cold.Interval = 4, time.Second
	play(t, p, func(s *scene) {
		s.write(1)
		sick := s.leader()
		s.fillIndex(sick)
		s.readPastDisk(sick, diskFault{of: reads, files: datadir.IndexPath("/")}, func() {
			for i := range 100 {
				s.readInTime(sick, &sceneWriter{stream: fmt.Sprint("idle/", i)})
			}
		})
	})
}

func TestAListingGoesPastAHungIndex(t *testing.T) {
	p := scenePlan(3)
	p.Config.Limits.CacheStreams, p.Config.Cold.Interval = 4, time.Second
	play(t, p, func(s *scene) {
		s.write(1)
		sick := s.leader()
		s.fillBucket()
		s.fillIndex(sick)
		s.readPastDisk(sick, diskFault{of: reads, files: datadir.IndexPath("/")}, func() { s.listInTime(sick) })
	})
}

func TestAnEdgeReadsPastItsHungLinkToALeader(t *testing.T) {
	p := scenePlan(3)
	p.Edges = 1 // without S3, from which it could read instead
	play(t, p, func(s *scene) {
		s.write(1)
		s.fillBucket()
		s.awaitBalance()
		// The stream consists of several pieces, which must not each wait for the leader.
		edge, old := s.Edges()[0], s.writeOld(2)
		for _, n := range s.Nodes() {
			s.readInTime(edge, old)
			heal := s.network.add(rule{hold: true, match: func(from, to netip.Addr) bool {
				return from == edge.ip && to == n.ip || from == n.ip && to == edge.ip
			}})
			s.readInTime(edge, old)
			s.write(1)
			for _, w := range s.writers {
				s.readInTime(edge, w)
			}
			s.listInTime(edge)
			heal()
			time.Sleep(ask.SkipFor)
		}
	})
}

// writeOld fills a stream with so many MiB that cannot be compressed. The first have left the
// memory of the nodes.
func (s *scene) writeOld(mebibytes int) *sceneWriter {
	w, random := &sceneWriter{stream: "old"}, rand.NewChaCha8([32]byte{})
	s.must(s.insist(w, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.Create(ctx, w.stream, nil)
	}))
	for i := range 4 * mebibytes {
		data := make([]byte, 256<<10)
		_, _ = random.Read(data)
		s.must(s.insist(w, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
			return node.Append(ctx, w.stream, data, wire.Producer("writer", 0, i)...)
		}))
		w.written = append(w.written, data...)
	}
	time.Sleep(5 * time.Second) // until all members have the objects
	return w
}

// readPastDisk calls read while operations of a disk hang, of which there must be one.
func (s *scene) readPastDisk(n *Server, f diskFault, read func()) {
	f.hang = true
	cure := n.addDiskFault(f)
	if read(); !cure() {
		s.must(fmt.Errorf("no operation of %s has hung", n))
	}
}

func (s *scene) readInTime(n *Server, w *sceneWriter) {
	ctx, cancel := context.WithTimeout(context.Background(), resumeLimit)
	defer cancel()
	if reply, err := s.client(n).ReadAll(ctx, w.stream); err != nil || !reply.OK() || !bytes.Equal(reply.Body, w.written) {
		s.must(fmt.Errorf("%s has %d bytes of %s, want %d (status %d, %v)", n, len(reply.Body), w.stream, len(w.written), reply.Status, err))
	}
}

const listedStreams = 40

// fillBucket creates the bucket that listInTime lists.
func (s *scene) fillBucket() {
	s.must(s.insist(&sceneWriter{stream: "/listed"}, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.Do(ctx, http.MethodPut, "/listed", nil)
	}))
	for i := range listedStreams {
		w := &sceneWriter{stream: fmt.Sprint("/listed/", i)}
		s.must(s.insist(w, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
			return node.Create(ctx, w.stream, nil)
		}))
	}
}

func (s *scene) listInTime(n *Server) {
	ctx, cancel := context.WithTimeout(context.Background(), resumeLimit)
	defer cancel()
	reply, err := s.client(n).Do(ctx, http.MethodGet, "/listed/streams", nil)
	if got := bytes.Count(reply.Body, []byte(`"stream_id"`)); err != nil || !reply.OK() || got != listedStreams {
		s.must(fmt.Errorf("%s lists %d streams, want %d (%v, %v)", n, got, listedStreams, reply, err))
	}
}
