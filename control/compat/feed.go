package compat

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"ursula/core/base/backoff"
	"ursula/core/base/feature"
	"ursula/core/base/rpc"
	"ursula/core/feed"
)

// Release 0.2 has no rpc.Sync. It has the same tail events, and three mechanisms beside them, which
// this file translates to and from the feed (docs/internals/formats/tail-events.md has the
// messages):
//
//   - a node asks others to report changed paths for its subscriptions (Listen, Changes);
//   - a new leader tells other nodes that events may be missing (Resync);
//   - every node sends edges numbered notices of deletions over NATS.
const (
	listenCall    = rpc.JSON[listenRequest, bool](rpc.Listen)
	changesCall   = rpc.JSON[changedPaths, rpc.None](rpc.Changes)
	noticeSubject = "ds.deleted"
	builtIn       = "v1/" // begins the names of the streams that subscriptions can follow

	maxQueued     = 1 << 14                // changes that wait for one node, or for the edges
	listenTimeout = time.Minute            // a node repeats Listen every 10 s
	changesPause  = 100 * time.Millisecond // pause between two calls of Changes
	noticeEvery   = 250 * time.Millisecond
	noticeBatch   = 128 // deletions in a notice
)

type listenRequest struct {
	Version uint64   `json:"version"`
	Keys    []uint64 `json:"keys,omitempty"` // hashes of paths and their prefixes
}

type changedPaths struct {
	Paths []string `json:"paths,omitempty"` // paths in the built-in bucket
	Lost  bool     `json:"lost,omitempty"`  // others may have changed too
}

// Sync is the type of feed.Cluster's Sync.
type Sync = func(ctx context.Context, node string, request []byte) ([]byte, error)

// orElse calls fallback when a node does not know rpc.Sync. The sync still fails, so the feed is
// not current, and reads the streams of live readers every second.
func orElse(sync Sync, fallback func(ctx context.Context, node string)) Sync {
	return func(ctx context.Context, node string, request []byte) ([]byte, error) {
		answer, err := sync(ctx, node, request)
		if err != nil && strings.Contains(err.Error(), "no method") {
			fallback(ctx, node)
		}
		return answer, err
	}
}

// NodeSync extends a node's syncs: it asks nodes of release 0.2 to report all changes in the
// built-in bucket.
func NodeSync(call Sync, f *feed.Feed, calls rpc.Caller, mux rpc.Mux) Sync {
	changesCall.Handle(mux, func(_ context.Context, _ string, c changedPaths) (rpc.None, error) {
		for _, path := range c.Paths {
			f.Report([]feed.Change{feed.Unknown(builtIn + path)})
		}
		if c.Lost {
			f.Gap()
		}
		return rpc.None{}, nil
	})
	// unanswered holds the nodes whose last answer was lost. It may have been false, which they say
	// only once.
	var unanswered sync.Map
	return orElse(call, func(ctx context.Context, node string) {
		known, err := listenCall.Ask(ctx, calls, node, listenRequest{1, []uint64{xxhash.Sum64String("")}})
		if err != nil {
			unanswered.Store(node, true)
		} else if _, lost := unanswered.LoadAndDelete(node); lost || !known {
			f.Gap()
		}
	})
}

// EdgeSync extends an edge's syncs: once it finds a node of release 0.2, it also subscribes to
// notices of deletions.
func EdgeSync(sync Sync, f *feed.Feed, subscribe func(subject string, receive func([]byte))) Sync {
	return orElse(sync, func(context.Context, string) {
		subscribe(noticeSubject, func(notice []byte) { f.Report(decodeNotice(notice)) })
	})
}

// FeedServer serves a node's feed to nodes and edges of release 0.2. All exported fields are
// required.
type FeedServer struct {
	Feed           *feed.Feed
	Node           feed.Node
	Peers          func() []string // the other nodes
	FeatureVersion func() uint64   // returns the cluster's feature version
	Calls          rpc.Caller
	Mux            rpc.Mux
	Bus            interface {
		HasSubscribers(subject string) bool
		PublishRaw(subject string, message []byte)
		Dropped() uint64 // tail events that were not sent
	}

	mu        sync.Mutex
	listeners map[string]time.Time // when each node last called Listen
	work      sync.WaitGroup
}

// Run serves until ctx ends.
func (s *FeedServer) Run(ctx context.Context) {
	s.listeners = make(map[string]time.Time)
	listenCall.Handle(s.Mux, func(_ context.Context, node string, _ listenRequest) (bool, error) { return s.listen(ctx, node), nil })
	s.work.Go(func() { s.sendNotices(ctx) })
	s.sendResyncs(ctx)
	<-ctx.Done()
	s.mu.Lock() // from now on, listen starts nothing
	s.listeners = nil
	s.mu.Unlock()
	s.work.Wait()
}

// listen reports whether a node has been told of all changes since its last call. It gets all
// paths, whatever its keys, and ignores those that it does not follow.
func (s *FeedServer) listen(ctx context.Context, node string) (known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listeners == nil {
		return false
	}
	if _, known = s.listeners[node]; !known {
		queue, key := feed.NewQueue(maxQueued), feed.Prefix(builtIn)
		follower := s.Feed.FollowReplicas(queue)
		follower.Add(key)
		s.work.Go(func() {
			defer follower.Remove(key)
			for backoff.Sleep(ctx, changesPause) == nil && s.stillListens(node) {
				s.sendChanges(ctx, node, queue)
			}
		})
	}
	s.listeners[node] = time.Now()
	return known
}

func (s *FeedServer) stillListens(node string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.listeners[node]) > listenTimeout {
		delete(s.listeners, node)
		return false
	}
	return true
}

func (s *FeedServer) sendChanges(ctx context.Context, node string, queue *feed.Queue) {
	changes, gap := queue.Take()
	if len(changes) == 0 && !gap {
		return
	}
	c := changedPaths{Lost: gap}
	for name := range changes {
		c.Paths = append(c.Paths, name.Path())
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if _, err := changesCall.Ask(ctx, s.Calls, node, c); err != nil {
		queue.Gap()
	}
}

// sendResyncs names the groups that this node has begun to lead, and all that it leads after it has
// dropped events. Without it, an earlier node notices a lost last event only after 15 s.
// Each poll visits every group, so it returns once the cluster can have no such node.
func (s *FeedServer) sendResyncs(ctx context.Context) {
	for led, dropped := map[uint32]bool{}, uint64(0); backoff.Sleep(ctx, noticeEvery) == nil; {
		if s.FeatureVersion() >= feature.Index {
			return
		}
		if now := s.Bus.Dropped(); now != dropped {
			dropped = now
			clear(led)
		}
		var groups []byte
		for _, r := range s.Node.Replicas() {
			if r.Leads && !led[r.Group] {
				groups = binary.LittleEndian.AppendUint32(groups, r.Group)
			}
			led[r.Group] = r.Leads
		}
		if len(groups) > 0 {
			for _, peer := range s.Peers() {
				s.Calls.Notify(peer, rpc.Resync, groups)
			}
		}
	}
}

// sendNotices sends notices while an edge subscribes to them. A new run tells it that deletions are
// missing.
func (s *FeedServer) sendNotices(ctx context.Context) {
	for backoff.Sleep(ctx, noticeEvery) == nil {
		if !s.Bus.HasSubscribers(noticeSubject) {
			continue
		}
		queue := feed.NewQueue(maxQueued)
		follower := s.Feed.FollowReplicas(queue)
		follower.Add(feed.Deletions)
		for run, number := rand.Uint64(), uint64(0); ctx.Err() == nil && s.Bus.HasSubscribers(noticeSubject); {
			changes, gap := queue.Take()
			if gap {
				run = rand.Uint64()
			}
			for rest, more := slices.Collect(maps.Values(changes)), true; more; more = len(rest) > 0 {
				n := min(len(rest), noticeBatch)
				number++
				s.Bus.PublishRaw(noticeSubject, encodeNotice(s.Node.ID, run, number, s.Bus.Dropped(), rest[:n]))
				rest = rest[n:]
			}
			select {
			case <-queue.Signal():
			case <-time.After(noticeEvery):
			case <-ctx.Done():
			}
		}
		follower.Remove(feed.Deletions)
	}
}

func encodeNotice(node string, run, number, dropped uint64, deletions []feed.Change) []byte {
	le := binary.LittleEndian
	b := append([]byte{1, byte(len(node))}, node...)
	b = le.AppendUint64(le.AppendUint64(le.AppendUint64(b, run), number), dropped)
	for _, e := range deletions {
		b = append(le.AppendUint16(le.AppendUint64(b, e.ID), uint16(len(e.Name))), e.Name...)
	}
	return le.AppendUint32(b, checksum(b))
}

// decodeNotice returns the deletions of a notice, and none if it is damaged.
func decodeNotice(b []byte) (deletions []feed.Change) {
	le, end := binary.LittleEndian, len(b)-4
	if end < 2 || b[0] != 1 || le.Uint32(b[end:]) != checksum(b[:end]) {
		return nil
	}
	for b = b[min(2+int(b[1])+3*8, end):end]; len(b) >= 10; {
		next := 10 + int(le.Uint16(b[8:]))
		if next > len(b) {
			return nil
		}
		e := feed.Unknown(string(b[10:next]))
		e.ID, e.Gone = le.Uint64(b), true
		deletions, b = append(deletions, e), b[next:]
	}
	return deletions
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }
