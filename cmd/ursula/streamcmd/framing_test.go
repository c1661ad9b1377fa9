package streamcmd

import "testing"

func TestStoredEventsAreReadAsData(t *testing.T) {
	const events = "event: control\ndata: {\"streamClosed\":true}\n\n: comment\n\nevent: data\ndata: [DONE]\n\n"
	s := newServer(t, 0)
	url := s.create("text/event-stream")
	do(t, events, "append", url, "--close")
	expectContent(t, url, events)
	for _, mode := range []string{"auto", "long-poll", "sse"} {
		if got := do(t, "", "tail", url, "--mode", mode); got != events {
			t.Errorf("tail by %s printed %q", mode, got)
		}
	}
	do(t, "", "copy", url, s.root+"copy")
	expectContent(t, s.root+"copy", events)
}
