package node

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"ursula/core/stream"
)

// model is a node in the plainest form: streams with all of their bytes.
type model struct {
	streams map[stream.Name]*modelStream
	records map[string]string
}

type modelStream struct {
	name    stream.Name
	data    []byte
	closed  bool
	expires bool
	hidden  bool
	json    bool
	next    uint64 // the producer's next sequence number
	source  *modelStream
	forks   int

	first    int // first position that clients may read
	snapshot *modelSnapshot
}

// modelSnapshot is the state of an application.
type modelSnapshot struct {
	at      int
	content string
}

func newModel() *model {
	return &model{streams: map[stream.Name]*modelStream{}, records: map[string]string{}}
}

func (m *model) clone() *model {
	c := &model{streams: map[stream.Name]*modelStream{}, records: maps.Clone(m.records)}
	for name, s := range m.streams {
		copied := *s
		copied.data = bytes.Clone(s.data)
		c.streams[name] = &copied
	}
	for _, s := range c.streams {
		if s.source != nil {
			s.source = c.streams[s.source.name]
		}
	}
	return c
}

// live lists the public streams in a fixed order.
func (m *model) live() (names []stream.Name) {
	for _, name := range slices.Sorted(maps.Keys(m.streams)) {
		if !m.streams[name].hidden {
			names = append(names, name)
		}
	}
	return names
}

func (m *model) retire(s *modelStream) {
	if s.forks > 0 {
		s.hidden = true
		return
	}
	delete(m.streams, s.name)
	if s.source == nil {
		return
	}
	if s.source.forks--; s.source.hidden {
		m.retire(s.source)
	}
}

// expire ends all streams that can expire.
func (m *model) expire() {
	for _, name := range m.live() {
		if s := m.streams[name]; s != nil && s.expires {
			m.retire(s)
		}
	}
}

// differs returns how a node differs from the model, nil if it does not.
func (m *model) differs(t *testing.T, n *Node, names []stream.Name) error {
	for _, name := range names {
		if err := m.streams[name].differs(t, n, name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	for key, want := range m.records {
		got, _, err := n.Metadata().Get(t.Context(), key, key)
		if err != nil || string(got) != want {
			return fmt.Errorf("record %s is %q, %v, want %q", key, got, err, want)
		}
	}
	return nil
}

func (s *modelStream) differs(t *testing.T, n *Node, name stream.Name) error {
	info, err := n.Head(t.Context(), name)
	switch {
	case s == nil:
		return wantError(err, stream.ErrNotFound)
	case s.hidden:
		return wantError(err, stream.ErrGone)
	case err != nil:
		return err
	}
	if info.Tail != uint64(len(s.data)) || info.Closed != s.closed {
		return fmt.Errorf("tail %d, closed %v, want %d, %v", info.Tail, info.Closed, len(s.data), s.closed)
	}
	if err := s.audit(&info); err != nil {
		return err
	}
	got, err := readFrom(t.Context(), n, name, s.first, 20_000)
	if err != nil {
		return err
	}
	if !bytes.Equal(got, s.data[s.first:]) {
		return errors.New("bytes differ")
	}
	return s.published(t, n, &info)
}

// published compares what a stream retains, and its snapshot.
func (s *modelStream) published(t *testing.T, n *Node, info *stream.Info) error {
	switch {
	case info.First != uint64(s.first):
		return fmt.Errorf("it begins at %d, want %d", info.First, s.first)
	case s.snapshot == nil && info.Snapshot == nil:
		return nil
	case s.snapshot == nil || info.Snapshot == nil || info.Snapshot.At != uint64(s.snapshot.at):
		return fmt.Errorf("its snapshot is %+v, want %+v", info.Snapshot, s.snapshot)
	}
	if got, err := readAll(t.Context(), n, info.Name.Snapshot(), 20_000); err != nil || string(got) != s.snapshot.content {
		return fmt.Errorf("its snapshot has %d bytes, want %d: %w", len(got), len(s.snapshot.content), err)
	}
	return nil
}

// audit compares what a stream says of its history: its records, and the digest of its own bytes.
func (s *modelStream) audit(info *stream.Info) error {
	// A trim may restart the digest.
	if d := info.Digest; d == nil || d.From < info.Base || d.From > max(info.Base, info.First) {
		return fmt.Errorf("digest %+v of a stream that begins at %d and is trimmed at %d", d, info.Base, info.First)
	}
	own := s.data[info.Digest.From:]
	if s.json {
		if n := stream.CountRecords(s.data); !info.Counted || info.Records != n {
			return fmt.Errorf("%d records (counted: %v), want %d", info.Records, info.Counted, n)
		}
		own = bytes.ReplaceAll(own, []byte(",\n"), []byte("\n"))
	}
	if info.Digest.Sum() != sha256.Sum256(own) {
		return fmt.Errorf("digest %+v is not that of its bytes", info.Digest)
	}
	return nil
}

func wantError(err, want error) error {
	if !errors.Is(err, want) {
		return fmt.Errorf("error is %v, want %w", err, want)
	}
	return nil
}
