package sim

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/lib/wire"
)

// edgeScenePlan has an edge that reads from S3.
func edgeScenePlan() Plan {
	p := scenePlan(3)
	p.Edges, p.Config.Cold.Store.URL, p.Config.Cold.Interval = 1, StoreURL, 5*time.Second
	return p
}

// untilTrusted is longer than a new edge distrusts the manifest, and than it caches the heartbeat.
const untilTrusted = 25 * time.Second

func (s *scene) succeed(reply wire.Reply, err error) wire.Reply {
	if err != nil || !reply.OK() {
		s.must(fmt.Errorf("a request got %v (%v)", reply, err))
	}
	return reply
}

// delayStore delays a server's requests to the object store.
func (s *scene) delayStore(of *Server, by time.Duration) (remove func()) {
	return s.AddStoreFault(func(r StoreRequest) (f StoreFault) {
		if r.Server == of {
			f.Delay = by
		}
		return f
	})
}

// readFirst reads a stream in some way, until it has the first data.
func (s *scene) readFirst(ctx context.Context, c *wire.Client, how, name string) {
	switch how {
	case "GET":
		s.succeed(c.Read(ctx, name, "-1"))
	case "limited":
		s.succeed(c.Do(ctx, http.MethodGet, name+"?offset=-1&max_bytes=3", nil))
	case "HEAD":
		s.succeed(c.Head(ctx, name))
	case "long-poll":
		s.succeed(c.Poll(ctx, name, "-1"))
	case "SSE":
		tail, err := c.Follow(ctx, name, "-1")
		s.must(err)
		defer tail.Close()
		_, err = tail.Next()
		s.must(err)
	case "follow":
		reports, err := c.FollowList(ctx, []wire.Wanted{{Stream: name, Offset: "-1"}})
		s.must(err)
		defer reports.Close()
		for report := (wire.Report{}); report.Event != "data"; {
			report, err = reports.Next()
			s.must(err)
		}
	}
}

// Each read finds the edge's heartbeat expired, and a checkpoint that the edge has not seen.
func TestTheFirstTokenAtAnEdgeWaitsForNoStore(t *testing.T) {
	play(t, edgeScenePlan(), func(s *scene) {
		const slow = 400 * time.Millisecond
		ctx, edge := context.Background(), s.Edges()[0]
		node, reader := s.client(s.Nodes()[0]), s.client(edge)
		time.Sleep(untilTrusted)
		for _, delay := range []time.Duration{slow, time.Hour} {
			remove := s.delayStore(edge, delay)
			for _, how := range []string{"GET", "limited", "HEAD", "long-poll", "SSE", "follow"} {
				name := fmt.Sprintf("%s-%v", how, delay)
				s.succeed(node.Create(ctx, name, []byte("token")))
				began := time.Now()
				s.readFirst(ctx, reader, how, name)
				if took := time.Since(began); took >= slow/4 {
					s.must(fmt.Errorf("%s took %v, and a request to the store %v", how, took, delay))
				}
				time.Sleep(12 * time.Second)
			}
			remove()
		}
	})
}

func TestAnEdgeLoadsTheManifestOnlyForItsReaders(t *testing.T) {
	play(t, edgeScenePlan(), func(s *scene) {
		ctx, edge := context.Background(), s.Edges()[0]
		node, reader := s.client(s.Nodes()[0]), s.client(edge)
		s.succeed(node.Create(ctx, "done", []byte("answer"), wire.Closing()))
		var requests atomic.Int64
		defer s.AddStoreFault(func(r StoreRequest) StoreFault {
			if r.Server == edge && (strings.HasPrefix(r.Key, "g0") || r.Key == "heartbeat.json") {
				requests.Add(1)
			}
			return StoreFault{}
		})()
		expectRequests := func(when string, most int64) {
			if n := requests.Swap(0); n > most {
				s.must(fmt.Errorf("%s: %d requests, want at most %d", when, n, most))
			}
		}
		time.Sleep(untilTrusted)
		expectRequests("before the first read", 0)

		for range 100 {
			s.succeed(reader.Read(ctx, "done", "-1"))
			time.Sleep(300 * time.Millisecond)
		}
		// Four heartbeats at most have been due. The first read also needed a root, a table and an
		// object.
		expectRequests("in 30 s of reads", 4+3)
		_, metrics, err := s.admin(edge, "/metrics")
		s.must(err)
		_, value, _ := strings.Cut(string(metrics), "\nursula_edge_direct_reads_total ")
		var direct int
		if _, err := fmt.Sscan(value, &direct); err != nil || direct < 100-4 {
			s.must(fmt.Errorf("%d of 100 reads needed no node (%v)", direct, err))
		}

		time.Sleep(time.Minute)
		expectRequests("after the last read", 0)
	})
}

// writeChat writes a chat whose turns are in different objects, each after the bytes of another
// stream. It returns the chat's name and content. With forks, each turn is a fork of the last.
func (s *scene) writeChat(turns int, forks bool) (name string, content []byte) {
	ctx, node, random := context.Background(), s.client(s.Nodes()[0]), rand.NewChaCha8([32]byte{})
	text := func(size int) []byte {
		data := make([]byte, size/4*3)
		_, _ = random.Read(data)
		return base64.StdEncoding.AppendEncode(nil, data)
	}
	s.succeed(node.Create(ctx, "another", nil))
	name = "chat"
	next := s.succeed(node.Create(ctx, name, nil)).Next()
	for i := range turns {
		turn := text(4000)
		if content = append(content, turn...); forks {
			fields := wire.ForkOf(name, next, 0)
			name = fmt.Sprint("fork", i)
			next = s.succeed(node.Create(ctx, name, turn, fields...)).Next()
		} else {
			s.succeed(node.Append(ctx, name, turn))
		}
		s.succeed(node.Append(ctx, "another", text(400_000)))
		time.Sleep(time.Second)
	}
	return name, content
}

// readChat reads a stream to its tail.
func (s *scene) readChat(c *wire.Client, how, name string) (content []byte) {
	if how == "GET" {
		return s.succeed(c.ReadAll(context.Background(), name)).Body
	}
	tail, err := c.Follow(context.Background(), name, "-1")
	s.must(err)
	defer tail.Close()
	for {
		batch, err := tail.Next()
		s.must(err)
		if content = append(content, batch.Data...); batch.UpToDate {
			return content
		}
	}
}

func TestAnEdgeRequestsTheObjectsOfAChatTogether(t *testing.T) {
	for _, chat := range []struct {
		turns int
		forks bool
	}{{11, false}, {48, false}, {11, true}} {
		t.Run(fmt.Sprintf("%d turns, forks %v", chat.turns, chat.forks), func(t *testing.T) {
			p := edgeScenePlan()
			p.Config.Groups, p.Config.Hot.FlushAt, p.Config.Cold.Interval = 1, 0.05, time.Hour
			play(t, p, func(s *scene) {
				const wave, most = 300 * time.Millisecond, 6
				name, want := s.writeChat(chat.turns, chat.forks)
				// After a restart, no node has the chat in memory. The leader stops last, because a
				// successor would compact the turns into one object at once.
				leader := s.leader()
				for _, n := range s.Nodes() {
					if n != leader {
						n.Stop()
					}
				}
				leader.Stop()
				edge := s.Edges()[0]
				var mu sync.Mutex
				objects := make(map[string]bool)
				defer s.AddStoreFault(func(r StoreRequest) (f StoreFault) {
					mu.Lock()
					defer mu.Unlock()
					if r.Server == edge {
						objects[r.Key], f.Delay = true, wave
					} else if !r.Write && strings.HasSuffix(r.Key, ".cold") {
						f.Delay = time.Hour // or compaction would join the turns
					}
					return f
				})()
				for _, how := range []string{"GET", "SSE"} {
					edge.Kill()
					s.must(s.Start(context.Background()))
					time.Sleep(untilTrusted)
					began := time.Now()
					got := s.readChat(s.client(edge), how, name)
					waves := time.Since(began) / wave
					mu.Lock()
					asked := len(objects)
					clear(objects)
					mu.Unlock()
					s.Logf("%s: %d objects in %d waves", how, asked, waves)
					if !bytes.Equal(got, want) || asked < chat.turns || waves > most {
						s.must(fmt.Errorf("%s: %d of %d bytes, from %d objects in %d waves", how, len(got), len(want), asked, waves))
					}
				}
			})
		})
	}
}
