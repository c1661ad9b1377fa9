package earlier

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

func legacy(position int) string { return fmt.Sprintf("%016d_%016d", 0, position) }

const (
	// migratedDir has the data directory of release 0.1, and what later releases have made of it.
	migratedDir  = "migrated"
	firstRelease = "cdaa77f"
)

// unpackFirst returns the configuration of a server on the directory of 0.1, and that release's
// answers.
func unpackFirst(t *testing.T) (harness.Config, []answer) {
	t.Helper()
	return unpackMigrated(t, firstRelease)
}

func unpackMigrated(t *testing.T, name string) (harness.Config, []answer) {
	t.Helper()
	dir := unpack(t, filepath.Join(migratedDir, name))
	args := []string{"--groups", "3", "--hot-bytes", "4MiB", "--segment-bytes", "1MiB", "--flush-at", "0.01", "--evict-at", "0.02"}
	return harness.Config{Dir: filepath.Join(dir, "data"), Args: args}, load(t, filepath.Join(dir, answersFile))
}

// makeMigrated archives the directory of 0.1 after a release has migrated it, and has written a
// node.json and snapshots of its own.
func makeMigrated(t *testing.T, name string) {
	config, want := unpackFirst(t)
	server := harness.Start(t, config)
	require(t, wire.New(server.URL()), want)
	server.Kill()
	pack(t, filepath.Join(migratedDir, name), filepath.Dir(config.Dir))
}

// reads requires a status from an offset on, and with 200 a body.
func (w writer) reads(name, offset string, status int, body string) wire.Reply {
	w.t.Helper()
	reply, err := w.client.Read(w.t.Context(), w.folder+name, offset)
	if err != nil || reply.Status != status || status == http.StatusOK && string(reply.Body) != body {
		w.t.Errorf("%s%s from %s: %v (%v), want %d %q", w.folder, name, offset, reply, err, status, body)
	}
	return reply
}

func (w writer) endsAt(reply wire.Reply, position int) {
	w.t.Helper()
	if reply.Next() != legacy(position) {
		w.t.Errorf("the next offset is %q, want %s", reply.Next(), legacy(position))
	}
}

// TestMigratedDirectories opens the directory of 0.1, and each release's migration of it.
func TestMigratedDirectories(t *testing.T) {
	t.Parallel()
	for _, name := range archivesIn(migratedDir) {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			config, want := unpackMigrated(t, name)
			goOn(t, config, want)
			if old, _ := filepath.Glob(filepath.Join(config.Dir, "cold", "*", "*.seg")); len(old) > 0 {
				t.Errorf("old objects are left: %v", old)
			}
		})
	}
}

// TestAMigratedClusterKeepsItsOffsets reads from offsets of 0.1 at each member, and follows a
// stream at a new edge. The members had snapshots at different indexes, and each has migrated by
// itself.
func TestAMigratedClusterKeepsItsOffsets(t *testing.T) {
	harness.Parallel(t)
	c, _ := startCluster(t, "0.1-disk")
	edge := c.StartEdge(t)
	for _, server := range c.All() {
		for _, folder := range []string{inBucket, onDisk} {
			w := writer{t, patient(server), folder}
			w.endsAt(w.reads("text", legacy(7), 200, "stream!"), 14)
			w.endsAt(w.reads("large", legacy(7*6999), 200, "a line\n"), 7*7000)
		}
	}
	tail, err := wire.New(edge.URL()).Follow(t.Context(), inBucket+"text", legacy(14))
	if err != nil {
		t.Fatal(err)
	}
	defer tail.Close()
	w := writer{t, patient(c.Node(1)), inBucket}
	w.append("text", "+", append(wire.Producer("p", 0, 0), wire.Type("text/plain"))...)
	for received := ""; received != "+"; {
		batch, err := tail.Next()
		if received += string(batch.Data); err != nil || batch.Next != legacy(14+len(received)) {
			t.Fatalf("after %q, an event ends at %s: %v", received, batch.Next, err)
		}
	}
}

func TestKeptOffsetsNameTheSameBytes(t *testing.T) {
	harness.Parallel(t)
	config, _ := unpackFirst(t)
	server := harness.Start(t, config)
	for _, folder := range []string{inBucket, onDisk} {
		w := writer{t, wire.New(server.URL()), folder}
		w.catchUp()
		w.live(server.URL())
		w.newForks()
		w.extensions()
		w.acknowledge()
		w.recreate()
	}
}

func (w writer) catchUp() {
	for position := range len("Hello, stream!") + 1 {
		w.endsAt(w.reads("text", legacy(position), 200, "Hello, stream!"[position:]), 14)
	}
	w.reads("text", legacy(15), 400, "")
	w.reads("large", legacy(7*14000+7), 200, strings.Repeat("line 7\n", 1999))
	w.reads("json", legacy(18), 200, `[{"n":3}]`)
	w.reads("deepfork", legacy(3), 200, "mon and!")
	w.reads("heir", legacy(22), 200, "had, and more")
}

func (w writer) live(url string) {
	text := wire.Type("text/plain")
	tail, err := w.client.Follow(w.t.Context(), w.folder+"text", legacy(7))
	if err != nil {
		w.t.Fatal(err)
	}
	defer tail.Close()
	for _, want := range []struct {
		data string
		end  int
	}{{"stream!", 14}, {"+", 15}} { // the second one comes as an event
		batch, err := tail.Next()
		if err != nil || string(batch.Data) != want.data || batch.Next != legacy(want.end) {
			w.t.Errorf("SSE: %+v (%v), want %+v", batch, err, want)
		}
		w.endsAt(w.append("text", "+", text), want.end+1)
	}
	if reply := w.must(w.client.Poll(w.t.Context(), w.folder+"text", legacy(13))); string(reply.Body) != "!++" || reply.Next() != legacy(16) {
		w.t.Errorf("long-poll: %v up to %s", reply, reply.Next())
	}
	w.append("text", "", wire.Closing())
	request, err := http.NewRequestWithContext(w.t.Context(), http.MethodGet, url+wire.Root+w.folder+"text?offset=-1&live=sse", nil)
	if err != nil {
		w.t.Fatal(err)
	}
	request.Header.Set("Last-Event-ID", legacy(13))
	if events := string(w.must(wire.Send(request)).Body); !strings.Contains(events, "data:!++\n") || !strings.Contains(events, "id:"+legacy(16)) {
		w.t.Errorf("after Last-Event-ID: %s", events)
	}
}

func (w writer) newForks() {
	w.endsAt(w.create("young", "+", wire.ForkOf(w.folder+"source", legacy(3), 0)...), 4)
	w.endsAt(w.create("younger", "-", wire.ForkOf(w.folder+"young", legacy(4), 0)...), 5)
	w.reads("younger", legacy(2), 200, "m+-")
	// This fork needs the index of a cold object.
	w.endsAt(w.create("inside", "", wire.ForkOf(w.folder+"large", legacy(14000), 4)...), 14004)
	// Send the request that created the fork, and a different one.
	for offset, status := range map[string]int{legacy(7): 200, legacy(6): 409} {
		reply, err := w.client.Create(w.t.Context(), w.folder+"fork", nil, wire.ForkOf(w.folder+"source", offset, 0)...)
		if err != nil || reply.Status != status {
			w.t.Errorf("the fork again, at %s: %v (%v), want %d", offset, reply, err, status)
		}
	}
}

func (w writer) extensions() {
	at := "?offset=" + legacy(9)
	w.must(w.client.Create(w.t.Context(), "__ds/snapshot/"+w.folder+"json"+at, []byte(`"one"`), jsonType))
	w.must(w.client.Create(w.t.Context(), "__ds/retention/"+w.folder+"json"+at, nil))
	w.endsAt(w.reads("json", "-1", 410, ""), 9)
	w.reads("json", legacy(18), 200, `[{"n":3}]`)
}

// acknowledge claims the wake that 0.1 has left, and moves the cursor with a legacy offset.
func (w writer) acknowledge() {
	claim := w.must(w.client.Append(w.t.Context(), w.subscription()+"/claim", []byte(`{"worker":"w"}`), jsonType))
	var wake struct {
		ID         string `json:"wake_id"`
		Generation int
		Token      string
	}
	if err := json.Unmarshal(claim.Body, &wake); err != nil || !strings.Contains(string(claim.Body), legacy(5)) {
		w.t.Fatalf("claim: %v (%v)", claim, err)
	}
	ack := fmt.Appendf(nil, `{"wake_id":%q,"generation":%d,"acks":[{"stream":"%swork/1","offset":%q}]}`, wake.ID, wake.Generation, w.folder, legacy(3))
	w.must(w.client.Append(w.t.Context(), w.subscription()+"/ack", ack, jsonType, wire.Field{Name: "Authorization", Value: "Bearer " + wake.Token}))
	if got := string(w.ask(w.subscription()).Body); !strings.Contains(got, `"acked_offset":"`+legacy(3)) {
		w.t.Errorf("after an ack of position 3 the subscription is %s", got)
	}
}

func (w writer) recreate() {
	w.must(w.client.Delete(w.t.Context(), w.folder+"again"))
	start := w.create("again", "").Next()
	if next := w.append("again", "an ordinary stream").Next(); !strings.HasPrefix(next, "0000000000000018_") {
		w.t.Errorf("a new stream has the offset %s", next)
	}
	w.reads("again", legacy(10), 410, "")
	for _, beginning := range []string{"-1", legacy(0), start} {
		w.reads("again", beginning, 200, "an ordinary stream")
	}
}

// TestAMigratedStreamIsRestored loses an append, whose offset must not name the bytes that replace
// it.
func TestAMigratedStreamIsRestored(t *testing.T) {
	harness.Parallel(t)
	config, _ := unpackFirst(t)
	store, text := "dir:"+t.TempDir(), wire.Type("text/plain")
	config.Args = append(config.Args, "--cold", store)
	server := harness.Start(t, config)
	w := writer{t, wire.New(server.URL()), inBucket}
	await(t, func() bool { return server.Metric("ursula_cold_moving") == 0 })
	harness.Command(t, nil, "ctl", "backup", "create", "kept", "--admin", server.AdminURL(), "--secret-file", server.AdminSecret())
	w.endsAt(w.append("text", " lost", text), 19)
	server.Kill()

	config.Dir = filepath.Join(t.TempDir(), "data")
	config.Args = []string{"--cold", "dir:" + t.TempDir()}
	harness.Command(t, nil, "ctl", "restore", "--from", store, "--backup", "kept", "--to", config.Args[1], "--promote", "--data", config.Dir)
	w.client = wire.New(harness.Start(t, config).URL())
	next := w.append("text", " and other bytes", text).Next()
	if next <= legacy(14) {
		t.Errorf("%s does not sort after the restored offsets", next)
	}
	w.reads("text", legacy(7), 200, "stream! and other bytes")
	w.reads("text", legacy(14), 200, " and other bytes")
	w.reads("text", legacy(19), 410, "")
	w.reads("text", next, 200, "")
	w.reads("large", legacy(7*14000), 200, strings.Repeat("line 7\n", 2000))
}
