package crash

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// TestIdleStreamsSurviveKillsAndDamage has far more streams than the cache holds. It kills the
// server, and then damages all tables of its index, which the store repairs.
func TestIdleStreamsSurviveKillsAndDamage(t *testing.T) {
	harness.Parallel(t)
	const streams = 300
	server := harness.Start(t, harness.Config{
		Args: []string{"--groups", "2", "--cache-streams", "10", "--cold", "dir:" + t.TempDir(), "--cold-interval", "1s"},
	})
	send := func(method string, i int, body string) string {
		t.Helper()
		reply, err := wire.New(server.URL()).Do(t.Context(), method, fmt.Sprint("/v1/stream/s", i), []byte(body), wire.Field{Name: "Content-Type", Value: "text/plain"})
		if err != nil || reply.Status >= http.StatusMultipleChoices {
			t.Fatalf("%s s%d: %d, %v", method, i, reply.Status, err)
		}
		return string(reply.Body)
	}
	appendToAll := func(before string) {
		t.Helper()
		for i := range streams {
			send(http.MethodPost, i, "+")
			if got, want := send(http.MethodGet, i, ""), fmt.Sprint(i, before, "+"); got != want {
				t.Fatalf("s%d has %q, want %q", i, got, want)
			}
		}
		harness.Until(t, "the streams leave memory", func() bool {
			return server.Metric("ursula_streams_cached") <= 10 && server.Metric("ursula_streams") == streams
		})
	}
	for i := range streams {
		send(http.MethodPut, i, fmt.Sprint(i))
	}
	appendToAll("")
	server.Kill()
	server.Restart()
	appendToAll("+")
	server.Terminate()
	server.Wait(t.Context())

	tables, err := filepath.Glob(filepath.Join(server.Dir(), "index", "*.sst"))
	if err != nil || len(tables) == 0 {
		t.Fatalf("%d tables: %v", len(tables), err)
	}
	for _, table := range tables {
		if err := os.Truncate(table, 100); err != nil {
			t.Fatal(err)
		}
	}
	server.Restart()
	appendToAll("++")
	if said := server.LastOutput(); server.Metric("ursula_index_repairs_total") != 2 || !strings.Contains(said, "the stream index is repaired") {
		t.Errorf("the server says:\n%s", said)
	}
}
