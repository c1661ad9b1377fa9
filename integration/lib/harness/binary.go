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

	"ursula/integration/lib/testtier"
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

// Commits of the releases that tests build from git history.
const (
	// FirstRelease is 0.1. Its data directories are migrated at the first start.
	FirstRelease = "cdaa77f4fd717879438210dcc0a305fa0c879b5d"
	// SecondRelease is 0.2, the oldest from which clusters upgrade node by node.
	SecondRelease = "070537e4e6ed9aa6c678cdae905c64e562827e19"
	// ThirdRelease is 0.3, the last without identities, folds, awareness and the roots of buckets.
	ThirdRelease = "fb655188e088bc36d3e8fea1054bfa686005e74f"
	// FourthRelease is 0.4.
	FourthRelease = "eebbbd830b251fd33d62a77f3d8b1f9c4cae8936"
	// FifthRelease is 0.5, the last without the worker extension and compression between servers.
	FifthRelease = "c029595b0aeaa01501991765c1da61cc425d33fb"
	// SixthRelease is 0.6, the last whose SDK calls itself 0.1.0, and whose Terraform modules do
	// not label their secrets.
	SixthRelease = "bf41286a296c77fd30331a42e426437cbf59da3e"
	// SeventhRelease is 0.7, the last without large groups, repairs and the Python package.
	SeventhRelease = "73745766438f0570eb9a4dfbf4764854f66b0f29"
	// EighthRelease is 0.8, the last that refuses producer headers on a PUT.
	EighthRelease = "348822c982d13bcabee29dcc710126f8606f1be5"
	// NinthRelease is 0.9, the first with feature version 8.
	NinthRelease = "90f6bb6ce8be10c72c25924a6681284c1ec56065"
	// LastRelease moves with each release. A test that needs a release without some feature names
	// that release instead.
	LastRelease = NinthRelease
)

// Released describes a release.
type Released struct {
	Name, Commit   string
	FeatureVersion uint64
}

// Releases returns all releases, oldest first.
func Releases() []Released {
	return []Released{
		{"0.1", FirstRelease, 0}, {"0.2", SecondRelease, 1}, {"0.3", ThirdRelease, 2}, {"0.4", FourthRelease, 4}, {"0.5", FifthRelease, 5},
		{"0.6", SixthRelease, 6}, {"0.7", SeventhRelease, 6}, {"0.8", EighthRelease, 7},
		{"0.9", NinthRelease, 8},
	}
}

// DistinctReleases returns the last release of each feature version, oldest first.
func DistinctReleases() []Released {
	var distinct []Released
	all := Releases()
	for i, r := range all {
		if i == len(all)-1 || r.FeatureVersion != all[i+1].FeatureVersion {
			distinct = append(distinct, r)
		}
	}
	return distinct
}

// ReleasesFrom returns the releases to test that have at least a feature version, oldest first.
// Each costs a build, so only a long run has more than one of a feature version.
func ReleasesFrom(featureVersion uint64) []Released {
	return slices.DeleteFunc(testtier.Scale(DistinctReleases(), Releases()), func(r Released) bool { return r.FeatureVersion < featureVersion })
}

// FeatureVersion is the feature version of this build.
const FeatureVersion = 8

// Outdated returns those of some releases whose feature version is below that of this build. They
// refuse its data.
func Outdated(releases []Released) []Released {
	return slices.DeleteFunc(slices.Clone(releases), func(r Released) bool { return r.FeatureVersion >= FeatureVersion })
}

// releasesDir caches the programs of releases, relative to the root of the module.
const releasesDir = "bin/releases"

// isEarlier reports whether a program is from Earlier or Release. Those open their ports
// themselves, because not all releases can inherit listeners.
func isEarlier(program string) bool {
	return program == os.Getenv(EarlierVar) || strings.HasSuffix(filepath.Dir(program), releasesDir)
}

// Earlier returns the program from which mixed-version tests start: the one that EarlierVar
// names, or else LastRelease.
func Earlier(t testing.TB) string {
	t.Helper()
	if path := os.Getenv(EarlierVar); path != "" {
		return path
	}
	return Release(t, LastRelease)
}

// Release returns the program of a commit. The first call builds it from git history and
// caches it in bin/releases. The test fails if the commit cannot be built.
func Release(t testing.TB, commit string) string {
	t.Helper()
	path := Path(t, releasesDir, "ursula-"+commit[:7])
	isBuilt := func() bool { _, err := os.Stat(path); return err == nil }
	if isBuilt() { // the lock is shared with other checkouts, which may be building their own
		return path
	}
	defer unlock(lock(t, commit[:7], 0))
	if isBuilt() {
		return path
	}
	if err := buildCommit(Path(t), commit, path); err != nil {
		t.Fatalf("build release %.7s: %v", commit, err)
	}
	return path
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
	build := []string{"GOGC=400", "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w"}
	if commit != LastRelease {
		// Without inlining, the compiler takes a third less CPU time. The dependencies keep their
		// flags, because most are in the build cache. So does the last release, whose packages the
		// comparison of APIs compiles too.
		build = append(build, "-gcflags=ursula/...=-l -dwarf=false")
	}
	if err := runIn(source, "env", append(build, "-o", built, "./cmd/ursula")...); err != nil {
		return err
	}
	return os.Rename(built, path)
}

// Source returns a temporary directory with the files of a commit.
func Source(t testing.TB, commit string) string {
	t.Helper()
	dir := t.TempDir()
	if err := extract(Path(t), commit, dir); err != nil {
		t.Fatalf("extract %.7s: %v", commit, err)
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
