package earlier

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

const (
	piecesDir = "pieces"
	// piecedStreams is more than one command records in a cold object.
	piecedStreams = 4100
)

// makePieces adds a data directory to an archive. Its journal has the flush of one cold object in
// two pieces, as feature version 9 allows.
func makePieces(t *testing.T, archive string) {
	t.Helper()
	args := []string{"--groups", "1", "--hot-bytes", "64MiB", "--flush-at", "0.1", "--cold-compress", "off"}
	server := harness.Start(t, harness.Config{Args: args, Env: []string{"URSULA_SEGMENT_BYTES=16MiB"}})
	w := writer{t: t, client: wire.New(server.URL())}
	for i := range piecedStreams {
		w.create(fmt.Sprint(i), piecedText(i))
	}
	w.create("large", strings.Repeat(".", 7<<20))
	cold := filepath.Join(server.Dir(), "cold")
	harness.Until(t, "the flush is committed", func() bool {
		return server.Metric("ursula_cold_objects") > 0 && server.Metric("ursula_unflushed_bytes") == 0
	})
	server.Kill()
	first, last := fileWith(cold, piecedText(0)), fileWith(cold, piecedText(piecedStreams-1))
	// The pattern is valid.
	snapshots, _ := filepath.Glob(filepath.Join(server.Dir(), "groups", "*", "*.snap"))
	if first == "" || first != last || len(snapshots) > 0 {
		t.Fatalf("want one object and no snapshot, got %q, %q and %q", first, last, snapshots)
	}
	copyDir(t, server.Dir(), filepath.Join(archive, piecesDir))
}

func piecedText(stream int) string { return fmt.Sprintf("<%d>", stream) }

// TestAFlushInPiecesIsReplayed reads streams of both pieces. A scrub has replaced the journal with
// a snapshot before, so their bytes come from the cold object.
func TestAFlushInPiecesIsReplayed(t *testing.T) {
	eachFrom(t, 9, func(t *testing.T, dir string) {
		server := harness.Start(t, harness.Config{Dir: filepath.Join(dir, piecesDir)})
		scrub(t, server)
		server.Kill()
		server.Restart()
		w := writer{t: t, client: wire.New(server.URL())}
		for i := range piecedStreams {
			w.reads(fmt.Sprint(i), "-1", 200, piecedText(i))
		}
	})
}
