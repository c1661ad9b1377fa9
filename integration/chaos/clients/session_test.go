package clients

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// TestOnlyAForkMayAppearAfterACrash has a creation without an answer, whose stream is missing after
// the restart and there later.
func TestOnlyAForkMayAppearAfterACrash(t *testing.T) {
	for _, source := range []string{"", "source"} {
		s := NewSession()
		s.notes.begin = s.notes.begin.Add(-time.Second)
		s.notes.add(linear.Op{Stream: "s", Kind: linear.Create, Source: source, Outcome: linear.Unknown})
		s.Crashed()
		after := s.notes.now() + 1
		s.notes.add(linear.Op{Stream: "s", Kind: linear.Read, Outcome: linear.Absent, Invoked: after, Returned: after})
		if err := s.Verify(t.Context(), nodeWith(t, "")); (err == nil) != (source != "") {
			t.Errorf("with the source %q: %v", source, err)
		}
	}
}

// TestVerifyFindsWhatANodeHasLost plants a loss on one of two nodes, and the loss of bytes that
// only a live reader knows.
func TestVerifyFindsWhatANodeHasLost(t *testing.T) {
	record := string(linear.Payload(linear.Token{Client: 1, Seq: 1}, linear.MinSize))
	for _, c := range []struct {
		outcome             linear.Outcome
		seen, first, second string
		ok                  bool
	}{
		{linear.OK, record, record, record, true},
		{linear.OK, "", record, "", false},
		{linear.Unknown, "", "", "", true},
		{linear.Unknown, record, "", "", false},
	} {
		s := NewSession()
		s.notes.add(linear.Op{Stream: "s", Kind: linear.Create, Outcome: linear.OK})
		s.notes.add(appended(linear.Token{Client: 1, Seq: 1}, c.outcome, 1))
		s.Saw("s", []byte(c.seen))
		if err := s.Verify(t.Context(), nodeWith(t, c.first), nodeWith(t, c.second)); (err == nil) != c.ok {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// nodeWith has the same content in every stream.
func nodeWith(t *testing.T, content string) *wire.Client {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { serveContent(w, content) }))
	t.Cleanup(server.Close)
	return wire.New(server.URL)
}
