package lifecycle

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// TestAStartWithTheClockAhead starts a server 72 hours too early, by its clock. Clients are
// told what they would be told then, and lose nothing by it: the next start, with the right
// clock, has the streams back, and a client goes on where it was.
func TestAStartWithTheClockAhead(t *testing.T) {
	harness.Parallel(t)
	server := harness.Start(t, harness.Config{})
	client := wire.New(server.URL())
	const streams = 50
	name := func(i int) string { return fmt.Sprint("s", i) }
	for i := range streams {
		reply, err := client.Create(t.Context(), name(i), []byte("before"), wire.TTL(time.Hour))
		want(t, reply, err, 201)
	}
	before, err := client.Head(t.Context(), name(1))
	want(t, before, err, 200)

	server.Kill()
	server.WithArgs("--clock-offset", "72h").Restart()
	client.CloseIdleConnections()
	for i := range streams {
		reply, err := client.Head(t.Context(), name(i))
		want(t, reply, err, 404)
	}
	harness.Until(t, "the server warns of its clock", func() bool { return strings.Contains(server.LastOutput(), "if the clock is wrong, correct it") })
	reply, err := client.Create(t.Context(), name(0), []byte("anew"), wire.TTL(time.Hour))
	want(t, reply, err, 201)

	server.Kill()
	server.WithArgs().Restart()
	client.CloseIdleConnections()
	for i := range streams {
		content := "before"
		if i == 0 {
			content = "anew"
		}
		reply, err := client.Read(t.Context(), name(i), "-1")
		if want(t, reply, err, 200); string(reply.Body) != content {
			t.Errorf("%s has %q", name(i), reply.Body)
		}
	}
	reply, err = client.Append(t.Context(), name(1), []byte(", after"))
	want(t, reply, err, 204)
	reply, err = client.Read(t.Context(), name(1), before.Next())
	if want(t, reply, err, 200); string(reply.Body) != ", after" {
		t.Errorf("from the offset of before: %q", reply.Body)
	}
}

func want(t *testing.T, r wire.Reply, err error, status int) {
	t.Helper()
	if err != nil || r.Status != status {
		t.Fatalf("%+v, %v: want %d", r, err, status)
	}
}
