// Package peers proves the absence of faults that other servers of the protocol
// were seen to have: appends stored that were answered with 404, wake-ups lost
// between a read and the wait, a panic when a stream is deleted under a reader.
//
// It owns the provocations. They depend on chance, so each is repeated until a
// server with the fault would fail it almost surely.
package peers

import (
	"fmt"
	"net/http"
	"testing"

	"golang.org/x/sync/errgroup"

	"ursula/integration/chaos/clients"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

const _ = testtier.Processes

const (
	crowd        = 500 // streams created and written at once
	earlyWriters = 3   // writers per stream
)

func TestMain(m *testing.M) { harness.Main(m) }

// TestAppendsDuringCreation creates 500 streams and appends to each before its
// creation is answered. Whatever was acknowledged can be read, and whatever was
// answered with 404 was not stored.
func TestAppendsDuringCreation(t *testing.T) {
	harness.Parallel(t)
	server := harness.Start(t, harness.Config{})
	node, session := wire.New(server.URL()), clients.NewSession()
	var group errgroup.Group
	for i := range crowd {
		stream := fmt.Sprintf("crowd/%d", i)
		group.Go(func() error { return create(t, session.ClientOf(node), stream) })
		for range earlyWriters {
			group.Go(func() error { return appendEarly(t, session.ClientOf(node), stream) })
		}
	}
	if err := group.Wait(); err != nil {
		t.Fatal(err)
	}
	if err := session.Verify(t.Context(), node); err != nil {
		t.Error(err)
	}
}

func create(t *testing.T, client *clients.Client, stream string) error {
	if reply, err := client.Create(t.Context(), stream); err != nil || reply.Status != http.StatusCreated {
		return fmt.Errorf("create %s: %v, %v", stream, reply, err)
	}
	return nil
}

// appendEarly sends appends until the first that is accepted.
func appendEarly(t *testing.T, client *clients.Client, stream string) error {
	for {
		reply, err := client.Append(t.Context(), stream, 256)
		switch {
		case err == nil && reply.OK():
			return nil
		case err != nil || reply.Status != http.StatusNotFound:
			return fmt.Errorf("append to %s: %v, %v", stream, reply, err)
		}
	}
}
