package lifecycle

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// freshVolume returns a directory with a lost+found that a store would refuse or fail on if it
// looked inside. Only root can read it.
func freshVolume(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	lost := filepath.Join(dir, "lost+found")
	found := filepath.Join(lost, "#1234") // as fsck names a file
	err := os.Mkdir(lost, 0o700)
	if err == nil {
		err = os.WriteFile(found, []byte("orphan"), 0o600)
	}
	if err != nil || os.Chmod(lost, 0) != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = os.Chmod(lost, 0o700)
		if _, err := os.Stat(found); err != nil {
			t.Errorf("lost+found was changed: %v", err)
		}
	})
	return dir
}

func TestFreshVolumesCountAsEmpty(t *testing.T) {
	harness.Parallel(t)
	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()
	store := "dir:" + freshVolume(t)
	config := harness.Config{Dir: freshVolume(t), Args: []string{"--cold", store, "--groups", "2"}}
	server := harness.Start(t, config)
	reply, err := wire.New(server.URL()).Create(ctx, "kept", []byte("text"))
	want(t, reply, err, 201)
	stopCleanly(t, server)

	for _, command := range []string{"restore", "recover"} {
		args := []string{"ctl", "restore", "--from", store, "--force", "--data"}
		if command == "recover" {
			args = []string{"ctl", "recover", "--force", "--data", config.Dir, "--into"}
		}
		config.Dir = freshVolume(t)
		harness.Command(t, nil, append(args, config.Dir)...)
		server = harness.Start(t, config)
		if reply, err := wire.New(server.URL()).ReadAll(ctx, "kept"); err != nil || string(reply.Body) != "text" {
			t.Errorf("after %s: %v, %v", command, reply, err)
		}
		stopCleanly(t, server)
	}
}
