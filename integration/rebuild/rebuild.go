// Package rebuild makes a server from what the store of another one has.
//
// It owns the question whether the store has everything: a test that compares a server with its
// successor must wait for that. It does not know what the streams should contain.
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

	"ursula/integration/harness"
	"ursula/integration/s3server"
	"ursula/integration/wire"
)

const (
	// markers is how many streams are changed at a time. In the end each group has some.
	markers = 64
	glance  = 250 * time.Millisecond
)

// AwaitCheckpoints returns when the store has the state of each group as it is now, or later.
// It goes on to change each group, because a group without changes gets no new checkpoint.
func AwaitCheckpoints(t testing.TB, client *wire.Client, store s3server.Store) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()
	for range 2 { // the first one may be of a state that is older than this call
		before := applied(store)
		for first := 0; !later(applied(store), before); first += markers {
			if err := change(ctx, client, first); err != nil {
				t.Fatalf("groups get no checkpoints: %v", err)
			}
		}
	}
}

// change changes some streams, each time others. Some groups may refuse it for a while, such as on a disk
// that was full just now: a later call changes them.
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
	harness.Sleep(ctx, glance)
	return ctx.Err()
}

// whole is the index of a group that has given all of its slots away. Nothing changes there any more.
const whole = math.MaxUint64

// applied returns the log index of the newest checkpoint of each group, by the name of its root.
func applied(store s3server.Store) map[string]uint64 {
	indexes := map[string]uint64{}
	roots, _ := filepath.Glob(filepath.Join(store.Dir, "g*", "root.json")) // the pattern is sound
	for _, root := range roots {
		var document struct {
			Content struct {
				Applied uint64
				Share   *struct{ Parts int } // nil until the group splits; without parts it has no slots
			}
		}
		content, err := os.ReadFile(root)
		if err != nil || json.Unmarshal(content, &document) != nil { // it is being replaced
			continue
		}
		indexes[root] = document.Content.Applied
		if share := document.Content.Share; share != nil && share.Parts == 0 {
			indexes[root] = whole
		}
	}
	return indexes
}

// later says that each group has a newer checkpoint than before.
func later(now, before map[string]uint64) bool {
	for root, index := range before {
		if now[root] <= index && now[root] != whole {
			return false
		}
	}
	return len(now) > 0 && len(now) >= len(before)
}

// Verify has a store read by the command for that, and returns how many objects nothing needs.
func Verify(t testing.TB, store s3server.Store) (superfluous int) {
	t.Helper()
	said := harness.Command(t, store.Env, append([]string{"ctl", "cold", "verify", "--from", store.URL}, store.Flags...)...)
	_, after, _ := strings.Cut(said, " bytes; ")
	if _, err := fmt.Sscanf(after, "%d of them wait to be deleted", &superfluous); err != nil {
		t.Fatalf("%v in\n%s", err, said)
	}
	return superfluous
}

// Start restores a server from a store into a new directory. It goes on in the same store. The
// configuration is that of the server, without the store.
func Start(t testing.TB, store s3server.Store, config harness.Config) *harness.Server {
	t.Helper()
	config.Dir = filepath.Join(t.TempDir(), "data")
	Restore(t, store, config.Dir)
	config.Args, config.Env = store.Serve(config.Args...), store.Env
	return harness.Start(t, config)
}

// Restore makes a data directory.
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
