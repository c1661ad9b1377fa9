package sim

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/core/base/invariants"
	"ursula/core/cold/coldobject"
	"ursula/core/stream"
	raftmessage "ursula/infra/rpc/rafttransport/message"
	"ursula/infra/rpc/transport/wire"
)

// saboteur breaks rules, and expects the watch to notice.
type saboteur struct {
	*scene
	mu    sync.Mutex
	found []string
}

func sabotage(t *testing.T, p Plan, test func(*saboteur)) {
	play(t, p, func(in *scene) {
		s := &saboteur{scene: in}
		s.watch.fail = func(err error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.found = append(s.found, err.Error())
		}
		_, err := s.Nodes()[0].Wire().Create(context.Background(), "a", nil)
		s.must(err)
		test(s)
	})
}

// provoke calls do, and fails unless the watch then reports each of the findings.
func (s *saboteur) provoke(do func(), findings ...string) {
	s.watch.failed.Store(math.MinInt32) // no limit
	s.mu.Lock()
	s.found = nil
	s.mu.Unlock()
	do()
	time.Sleep(time.Second)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, want := range findings {
		if !slices.ContainsFunc(s.found, func(got string) bool { return strings.Contains(got, want) }) {
			s.Fail(fmt.Errorf("%q is not among the findings %q", want, s.found))
		}
	}
}

// feed appends pieces of a size, with a pause after each.
func (s *saboteur) feed(pieces, size int) {
	for range pieces {
		_, err := s.Nodes()[0].Wire().Append(context.Background(), "a", make([]byte, size))
		s.must(err)
		time.Sleep(time.Second)
	}
}

// mislead changes what the watch remembers of a server's group 0, which is the same as if the
// server had changed.
func (s *saboteur) mislead(n *Server, change func(*storedGroup, *groupHistory)) {
	s.watch.mu.Lock()
	defer s.watch.mu.Unlock()
	m := s.watch.machine(n)
	change(m.stored(0), s.watch.group(m, 0))
}

// record shows the watch a frame of the journal with one record of group 0.
func (s *saboteur) record(n *Server, kind byte, payload []byte) {
	frame := make([]byte, frameHeader+(recordHeader+len(payload)+7)&^7)
	copy(frame, frameMagic)
	binary.LittleEndian.PutUint64(frame[16:], uint64(time.Now().UnixNano())) // the sequence number
	binary.LittleEndian.PutUint32(frame[24:], uint32(len(frame)-frameHeader))
	binary.LittleEndian.PutUint32(frame[frameHeader+4:], uint32(len(payload)))
	frame[frameHeader+12] = kind
	copy(frame[frameHeader+recordHeader:], payload)
	s.watch.wrote(n, "no file", frame)
}

func (s *saboteur) stable(n *Server, key string, value []byte) {
	s.record(n, kindStable, slices.Concat([]byte{byte(len(key)), 0}, []byte(key), value))
}

func TestTheWatchSeesRaftsRulesBroken(t *testing.T) {
	p := scenePlan(3)
	p.Config.Groups = 1
	sabotage(t, p, func(s *saboteur) {
		leader := s.leader()
		n := s.others(leader)[0]
		var term uint64
		s.mislead(leader, func(g *storedGroup, _ *groupHistory) { term = g.synced.term })
		send := func(kind wire.Kind, body ...byte) func() {
			return func() { s.watch.sent(n.ip, wire.Header{Kind: kind}, body) }
		}
		s.provoke(func() {
			invariants.NewViolations(slog.New(slog.NewTextHandler(writer(n.last().record), nil))).Report(invariants.TermFalls)
		}, "check=term_falls")
		s.provoke(send(raftmessage.KindAppendEntries, 3, byte(term)), "both lead")
		s.provoke(send(raftmessage.KindHeartbeats, 1, 0, byte(term)), "both lead")
		s.provoke(func() { s.stable(n, currentTerm, make([]byte, 8)) }, "stores term 0")
		s.provoke(func() { s.stable(leader, voteCandidate, []byte("another")) }, "votes twice")
		s.provoke(func() {
			s.mislead(n, func(_ *storedGroup, h *groupHistory) { h.committed[h.agreed+1] = 99 })
			s.feed(1, 1)
		}, "another replica one of term 99")
		s.provoke(func() {
			s.mislead(n, func(g *storedGroup, _ *groupHistory) { g.configurations[0].members = "others" })
			s.feed(4, 1)
		}, "but its log has others")
		s.provoke(func() {
			s.watch.healthy.Store(new(func(*Server) bool { return true }))
			s.mislead(n, func(_ *storedGroup, h *groupHistory) { h.agreed, h.voters = math.MaxUint64, []string{n.ID} })
			time.Sleep(agreeWithin)
		}, "although it is healthy")
		s.provoke(func() {
			first := make([]byte, entryHeader)
			first[0], first[8] = 1, 1
			s.record(n, kindEntry, first)
		}, "stores a second entry")
		s.provoke(send(raftmessage.KindVote.Answer(), 3, 0, 99), "falls from 99")
		s.provoke(n.Kill, "is left with term")
		s.provoke(func() {
			n.Start()
			time.Sleep(10 * time.Second)
		}, "sent term 99 before its restart")
		s.provoke(func() {
			s.mislead(leader, func(g *storedGroup, _ *groupHistory) { g.synced.vote.term = 99 })
			leader.Kill()
		}, "is left with the vote")
	})
}

func TestTheWatchSeesNeededObjectsDeleted(t *testing.T) {
	for name, url := range map[string]string{"S3": StoreURL, "directory": directoryOf("n1"), "data directory": ""} {
		t.Run(name, func(t *testing.T) {
			p := scenePlan(1)
			p.Config.Groups, p.Config.Cold.Store.URL, p.Config.Cold.Interval, p.Config.Hot.Bytes = 1, url, time.Second, 256<<10
			sabotage(t, p, func(s *saboteur) {
				ctx, n := context.Background(), s.Nodes()[0]
				u := &storeUser{&s.watch.objects, n.last(), url}
				remove := func(key string) error { return watchedDisk{n.last().disk, u}.Remove(path.Join(localObjects, key)) }
				findings := []string{"but group 0 refers to it"}
				if s.feed(20, 16<<10); url != "" {
					s.must(s.CreateBackup("b"))
					store, err := s.OpenStore(ctx, p.Config.Cold.Store)
					if url != StoreURL {
						store, err = openDirectory(n.FS(), p.Config.Cold.Store, true)
					}
					s.must(err)
					remove = func(key string) error { return watchedStore{store, url, u}.Delete(ctx, key) }
					findings = append(findings, "but the root of group 0 in", "but the part of group 0 in the backup b", "publishes the root of group 0")
				}
				var needed uint64
				u.mu.Lock()
				r := u.machine(n).replicas[0]
				u.mu.Unlock()
				r.View(func(m *stream.Machine) { needed = m.Objects()[0] })
				s.provoke(func() {
					s.must(remove(coldobject.Of(0, needed).Key()))
					s.feed(3, 1)
				}, findings...)
			})
		})
	}
}
