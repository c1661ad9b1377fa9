package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	// BinaryVar names the environment variable that holds the path of a built
	// ursula. Without it Main builds one from the working tree.
	BinaryVar = "URSULA_TEST_BINARY"
	// BuildFlagsVar holds extra flags for that build, such as "-race".
	BuildFlagsVar = "URSULA_TEST_BUILD_FLAGS"
	// EarlierVar holds the path of an earlier build, from which a test of an upgrade
	// begins. Without it the test builds LastRelease from git history.
	EarlierVar = "URSULA_TEST_EARLIER_BINARY"
	// URLVar points the suites that need no control over the process at a
	// server that runs already.
	URLVar = "URSULA_TEST_URL"
)

// Main runs a package's tests with a binary to start: the one that BinaryVar
// names, or one built for this run. Call it from TestMain; it does not return.
func Main(m *testing.M) {
	ProtectDefaultTransport()
	os.Exit(runWithBinary(m))
}

func runWithBinary(m *testing.M) int {
	if os.Getenv(BinaryVar) != "" {
		return m.Run()
	}
	dir, err := os.MkdirTemp("", "ursula-binary-")
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "ursula")
	if err == nil {
		err = runIn(".", "go", slices.Concat([]string{"build", "-o", path}, strings.Fields(os.Getenv(BuildFlagsVar)), []string{"ursula/cmd/ursula"})...)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "harness:", err)
		return 1
	}
	os.Setenv(BinaryVar, path)
	return m.Run()
}

// Path returns the absolute path of a file, given relative to the root of the module.
func Path(t testing.TB, elements ...string) string {
	t.Helper()
	root, err := Root()
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(root, filepath.Join(elements...))
}

// Root returns the directory that holds the module's go.mod, looking upwards
// from the working directory.
func Root() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for ; ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", errors.New("no go.mod above the working directory")
		}
	}
}

// releasesDir caches the programs of releases, relative to the root of the module.
const releasesDir = "bin/releases"

// Earlier returns the program from which mixed-version tests start: the one that EarlierVar
// names, or else LastRelease.
func Earlier(t testing.TB) string {
	t.Helper()
	if path := os.Getenv(EarlierVar); path != "" {
		return path
	}
	return Release(t, LastRelease().Name)
}

// Release returns the program of a revision (see Commit). The first call builds it from git history
// and caches it in bin/releases. The test fails if the revision cannot be built.
func Release(t testing.TB, revision string) string {
	t.Helper()
	commit := Commit(revision)
	if len(commit) < 7 {
		t.Fatalf("%q is neither in the table of releases nor a commit", revision)
	}
	path := Path(t, releasesDir, "ursula-"+commit[:7])
	isBuilt := func() bool { _, err := os.Stat(path); return err == nil }
	if isBuilt() { // the lock is shared with other checkouts, which may be building their own
		return path
	}
	defer LockCompiler(t)()
	if isBuilt() {
		return path
	}
	if err := buildCommit(Path(t), commit, path); err != nil {
		t.Fatalf("build release %.7s: %v", commit, err)
	}
	return path
}

// LockCompiler waits until no other test compiles the source of a release, and returns the function
// that lets the next one do so. With an empty build cache, concurrent builds would each compile the
// same packages, and make the running tests miss their deadlines.
func LockCompiler(t testing.TB) func() {
	t.Helper()
	file := lock(t, "compiler", 0)
	return func() { unlock(file) }
}

// buildCommit renames the finished program to path, so concurrent tests never see a partial one.
func buildCommit(root, commit, path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	// The source stays outside the tree, where tests that walk the module would find it.
	source, err := os.MkdirTemp("", "ursula-release-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(source)
	built := path + "." + filepath.Base(source)
	defer os.Remove(built)
	if err := extract(root, commit, source); err != nil {
		return err
	}
	if err := runIn(source, "env", "GOGC=400", "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", built, "./cmd/ursula"); err != nil {
		return err
	}
	return os.Rename(built, path)
}

// Source returns a temporary directory with the files of a revision (see Commit).
func Source(t testing.TB, revision string) string {
	t.Helper()
	dir := t.TempDir()
	if err := extract(Path(t), Commit(revision), dir); err != nil {
		t.Fatalf("extract %s: %v", revision, err)
	}
	return dir
}

func extract(root, commit, dir string) error {
	if runIn(root, "git", "cat-file", "-e", commit+"^{commit}") != nil {
		if err := runIn(root, "git", "fetch", "--no-tags", "origin", commit); err != nil {
			return fmt.Errorf("this clone lacks the commit; run git fetch --unshallow: %w", err)
		}
	}
	archive := filepath.Join(dir, "source.tar")
	defer os.Remove(archive)
	if err := runIn(root, "git", "archive", "--output", archive, commit); err != nil {
		return err
	}
	return runIn(dir, "tar", "-xf", archive)
}

func runIn(dir, program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

// Command runs a command of ursula with further environment variables, and returns its output.
// It fails the test if the command fails.
func Command(t testing.TB, env []string, args ...string) string {
	t.Helper()
	output, err := TryCommand(t.Context(), env, args...)
	if err != nil {
		t.Fatal(err)
	}
	return output
}

// TryCommand is Command with an error, which includes the output. It kills the command when ctx is
// done.
func TryCommand(ctx context.Context, env []string, args ...string) (string, error) {
	return TryCommandOf(ctx, os.Getenv(BinaryVar), env, args...)
}

// TryCommandOf is TryCommand with another program, such as that of a release.
func TryCommandOf(ctx context.Context, program string, env []string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = environment(env)
	output, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("ursula %s: %w\n%s", strings.Join(args, " "), err, output)
	}
	return string(output), err
}

// environment adds variables to those of this process, without the ones that configure ursula.
func environment(added []string) []string {
	return append(slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "URSULA_") }), added...)
}
