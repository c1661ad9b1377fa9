// Package rebuild restores a server from the object store of another.
//
// A test that compares the two servers must first call AwaitCheckpoints. The package does not check
// the streams' content.
package rebuild

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/wire"
)

const (
	// markers is the number of streams written per round. Repeated rounds eventually reach every
	// group.
	markers      = 64
	pollInterval = 250 * time.Millisecond
)

// AwaitCheckpoints waits until every group has a checkpoint that includes its current state. It
// keeps writing, because an unchanged group gets no new checkpoint.
func AwaitCheckpoints(t testing.TB, client *wire.Client, store s3server.Store) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()
	for range 2 { // the first new checkpoint may capture a state from before this call
		before := applied(store)
		for first := 0; !later(applied(store), before); first += markers {
			if err := change(ctx, client, first); err != nil {
				t.Fatalf("groups get no checkpoints: %v", err)
			}
		}
	}
}

// change writes to one round of new streams. It ignores temporary failures, as after a full disk; a
// later round reaches those groups.
func change(ctx context.Context, client *wire.Client, first int) error {
	for i := range markers {
		name := fmt.Sprint("marker/", first+i)
		reply, err := client.Create(ctx, name, nil)
		if err == nil && reply.OK() {
			reply, err = client.Append(ctx, name, []byte{'.'})
		}
		if err == nil && !reply.OK() && !reply.Unsure() {
			return fmt.Errorf("%s: %v", name, reply)
		}
	}
	harness.Sleep(ctx, pollInterval)
	return ctx.Err()
}

// retired replaces the applied index of a group that has no slots left, and so never changes again.
const retired = math.MaxUint64

// applied returns the log index of the newest checkpoint of each group, by the name of its root.
func applied(store s3server.Store) map[string]uint64 {
	indexes := map[string]uint64{}
	roots, _ := filepath.Glob(filepath.Join(store.Dir, "g*", "root.json")) // the pattern is valid
	for _, root := range roots {
		var document struct {
			Content struct {
				Applied uint64
				// Share is nil until the group splits. Without parts, the group has no slots.
				Share *struct{ Parts int }
			}
		}
		content, err := os.ReadFile(root)
		if err != nil || json.Unmarshal(content, &document) != nil { // it is being replaced
			continue
		}
		indexes[root] = document.Content.Applied
		if share := document.Content.Share; share != nil && share.Parts == 0 {
			indexes[root] = retired
		}
	}
	return indexes
}

// later reports whether each group has a newer checkpoint than before.
func later(now, before map[string]uint64) bool {
	for root, index := range before {
		if now[root] <= index && now[root] != retired {
			return false
		}
	}
	return len(now) > 0 && len(now) >= len(before)
}

// Verify runs "ursula ctl cold verify", and returns the number of objects that await deletion.
func Verify(t testing.TB, store s3server.Store) (superfluous int) {
	t.Helper()
	superfluous, err := TryVerify(t.Context(), store)
	if err != nil {
		t.Fatal(err)
	}
	return superfluous
}

// TryVerify is like Verify, but returns a failure.
func TryVerify(ctx context.Context, store s3server.Store) (superfluous int, err error) {
	args := append([]string{"ctl", "cold", "verify", "--from", store.URL}, store.Flags...)
	output, err := harness.TryCommand(ctx, store.Env, args...)
	if err != nil {
		return 0, err
	}
	_, after, _ := strings.Cut(output, " bytes; ")
	if _, err := fmt.Sscanf(after, "%d of them wait to be deleted", &superfluous); err != nil {
		return 0, fmt.Errorf("%w in\n%s", err, output)
	}
	return superfluous, nil
}

// Start restores a server into a new directory, and starts it on the same store. It adds the
// store's flags to config.
func Start(t testing.TB, store s3server.Store, config harness.Config) *harness.Server {
	t.Helper()
	config.Dir = filepath.Join(t.TempDir(), "data")
	Restore(t, store, config.Dir)
	config.Args, config.Env = store.Serve(config.Args...), store.Env
	return harness.Start(t, config)
}

// Restore runs "ursula ctl restore" to create a data directory.
func Restore(t testing.TB, store s3server.Store, dir string) {
	t.Helper()
	t.Log(harness.Command(t, store.Env, command(store, dir)...))
}

// Interrupt kills a restore after some time, unless it is done by then.
func Interrupt(t testing.TB, store s3server.Store, after time.Duration) (killed bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), after)
	defer cancel()
	_, err := harness.TryCommand(ctx, store.Env, command(store, filepath.Join(t.TempDir(), "data"))...)
	if err != nil && ctx.Err() == nil {
		t.Errorf("a restore after others that were killed: %v", err)
	}
	return err != nil
}

func command(store s3server.Store, dir string) []string {
	return append([]string{"ctl", "restore", "--from", store.URL, "--data", dir}, store.Flags...)
}
