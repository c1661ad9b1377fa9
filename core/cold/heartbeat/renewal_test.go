package heartbeat

import (
	"testing"

	"ursula/core/stream"
)

// Otherwise the Lambda function goes on serving the stream, and a restore brings it back.
func TestTheDeletionOfARenewedStreamIsReported(t *testing.T) {
	m, e := stream.NewMachine(0), new(Endings)
	apply := func(commands ...*stream.Command) {
		for _, c := range commands {
			r, events := m.Apply(c, nil)
			if r.Err != nil {
				t.Fatal(r.Err)
			}
			e.Applied(events, 1)
		}
	}
	apply(&stream.Command{Op: stream.OpCreate, Name: "v1/a", Now: 1, Expiry: stream.Forever(), Data: []byte("a")})
	apply(m.RenewalCommands(0)...)
	e.BeginCut()
	e.EndCut(m.Cut(stream.Base{}))
	e.Published(1, 5)
	apply(&stream.Command{Op: stream.OpAppend, Name: "v1/a", Now: 1, ContentType: stream.DefaultContentType, Data: []byte("b")})
	apply(&stream.Command{Op: stream.OpDelete, Name: "v1/a", Now: 1})
	if s := e.draft(m, 1, 1).finish(); s.Term == 1 && len(s.Ended) == 0 {
		t.Errorf("the status %+v confirms a checkpoint that has the deleted stream", s)
	}
}
