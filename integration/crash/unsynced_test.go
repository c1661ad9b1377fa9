package crash

import (
	"context"
	"strconv"
	"sync"
	"testing"

	"ursula/integration/chaos/clients"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// unsyncedKills is how often the server dies at the moment in which a live
// reader receives bytes whose writer may still wait for its answer.
const unsyncedKills = 20

// TestReadersNeverSeeUnsyncedBytes kills the server upon what a reader sees. The
// reader's bytes must be there afterwards: a server that shows bytes before they
// are on disk would lose some.
func TestReadersNeverSeeUnsyncedBytes(t *testing.T) {
	harness.Parallel(t)
	server := harness.Start(t, harness.Config{Engine: "raft-wal", Args: smallFlags()})
	client := wire.New(server.URL())
	for round := range unsyncedKills {
		session, stream := clients.NewSession(), "unsynced/"+strconv.Itoa(round)
		if reply, err := session.ClientOf(client).Create(t.Context(), stream); err != nil || !reply.OK() {
			t.Fatalf("create: %v, %v", reply, err)
		}
		killUponSight(t, server, session, client, stream, round+1)
		server.Restart()
		session.Crashed()
		must(t, session.Verify(t.Context(), client))
	}
}

// killUponSight appends from several writers until a reader has seen count
// appends, and kills the server in the reader's goroutine at that moment.
func killUponSight(t *testing.T, server *harness.Server, session *clients.Session, client *wire.Client, stream string, count int) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	tail, err := client.Follow(ctx, stream, "-1")
	if err != nil {
		t.Fatalf("follow: %v", err)
	}
	defer tail.Close()
	var writers sync.WaitGroup
	for range 4 {
		writer := session.ClientOf(client)
		writers.Go(func() {
			for err := error(nil); err == nil; {
				_, err = writer.Append(ctx, stream, linear.MinSize)
			}
		})
	}
	var seen []byte
	for len(seen) < count*linear.MinSize {
		batch, err := tail.Next()
		seen = append(seen, batch.Data...)
		if err != nil {
			t.Errorf("live read: %v", err)
			break
		}
	}
	server.Kill()
	cancel()
	writers.Wait()
	client.CloseIdleConnections()
	session.Saw(stream, seen)
}
