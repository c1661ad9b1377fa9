package cdn

import (
	"bytes"
	"compress/gzip"
	"io"
	"strings"
	"sync"
	"testing"

	"ursula/integration/lib/wire"
)

const (
	readers = 100 // concurrent readers
	// few is how many of the readers' requests may reach the server: some come late on a busy
	// machine.
	few = 5
)

// equalReads has many readers catch up with a stream at once.
func (s *site) equalReads(t *testing.T) {
	stream := "open/" + t.Name()
	text := strings.Repeat("0123456789", 1000)
	must(t, s.open.Create, stream, text)
	first := newClient(t, s.cache).get(t, page(stream, "-1", 4000))
	target := page(stream, first.Next(), 4000)
	newClient(t, s.cache).get(t, target)
	for _, r := range s.together(t, target) {
		if string(r.Body) != text[4000:8000] || r.UpToDate() {
			t.Fatalf("read %v", r)
		}
	}
	if n := s.origin.requests(target); n != 1 {
		t.Errorf("%d requests reached the server", n)
	}
}

// encodings reads a text with clients that accept gzip, and with others. The cache has both.
func (s *site) encodings(t *testing.T) {
	stream := "open/" + t.Name()
	text := strings.Repeat("0123456789", 1000)
	must(t, s.open.Create, stream, text, wire.Type("text/plain"), wire.Closing())
	for i := range 6 {
		c := newClient(t, s.cache)
		c.coding = []string{"gzip", "identity", ""}[i%3]
		r := c.get(t, page(stream, "-1", 4000))
		if c.coding == "gzip" {
			r.Body = unzipped(t, r)
		}
		if string(r.Body) != text[:4000] {
			t.Errorf("%q: read %v", c.coding, r)
		}
	}
}

func unzipped(t *testing.T, r wire.Reply) []byte {
	t.Helper()
	zip, err := gzip.NewReader(bytes.NewReader(r.Body))
	if err != nil {
		t.Fatalf("%v: %v", r, err)
	}
	text, err := io.ReadAll(zip)
	if err != nil {
		t.Errorf("%v: %v", r, err)
	}
	return text
}

// equalPolls has many readers wait for the same appends.
func (s *site) equalPolls(t *testing.T) {
	stream := "open/" + t.Name()
	next, cursor := must(t, s.open.Create, stream, "old").Next(), ""
	for _, data := range []string{"first", "second", "third"} {
		target := poll(stream, next, cursor)
		go func() {
			s.origin.await(target, 1)
			must(t, s.open.Append, stream, data)
		}()
		next, cursor = s.samePoll(t, target, data)
	}
}

// equalPollsInVain has them wait for nothing.
func (s *site) equalPollsInVain(t *testing.T) {
	stream := "brief/" + t.Name()
	s.samePoll(t, poll(stream, must(t, s.brief.Create, stream, "old").Next(), ""), "")
}

// samePoll has all readers wait for the same, and returns where they go on.
func (s *site) samePoll(t *testing.T, target, data string) (next, cursor string) {
	t.Helper()
	replies := s.together(t, target)
	next, cursor = replies[0].Next(), replies[0].Header.Get("Stream-Cursor")
	for _, r := range replies {
		if string(r.Body) != data || r.Next() != next {
			t.Fatalf("%v until %s, want %q until %s", r, r.Next(), data, next)
		}
	}
	if n := s.origin.requests(target); n > few {
		t.Errorf("%q: %d requests reached the server", data, n)
	}
	return next, cursor
}

// together has all readers get the same at once.
func (s *site) together(t *testing.T, target string) []wire.Reply {
	t.Helper()
	replies := make([]wire.Reply, readers)
	var all sync.WaitGroup
	for i := range replies {
		reader := newClient(t, s.cache)
		all.Go(func() { replies[i] = reader.get(t, target) })
	}
	all.Wait()
	return replies
}
