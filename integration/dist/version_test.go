package dist_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// shell runs commands in a directory, and returns what they print.
func shell(t *testing.T, dir, commands string, args ...string) string {
	t.Helper()
	return strings.TrimSpace(run(t, "bash", append([]string{"-euo", "pipefail", "-c", `cd "$0"; ` + commands, dir}, args...)...))
}

// commit commits all files of a directory at a time in seconds, in a new repository if it has none.
func commit(t *testing.T, dir string, at int) (hash string) {
	t.Helper()
	return shell(t, dir, `export GIT_CONFIG_GLOBAL=/dev/null GIT_COMMITTER_DATE="$1 +0000"
		[[ -e .git ]] || git init --quiet --initial-branch main
		git add --all
		git -c user.name=Test -c user.email=test@localhost commit --quiet --allow-empty --message change
		git rev-parse HEAD`, fmt.Sprint(at))
}

func versionOf(t *testing.T, tree string) string {
	t.Helper()
	return shell(t, tree, "CDPATH=. infra/release/version.sh") // with which cd prints the folder
}

// versionedTree returns a directory with only the files that make a version, of the release 0.7.0.
func versionedTree(t *testing.T) string {
	tree := t.TempDir()
	shell(t, harness.Path(t), `cp --parents .gitattributes infra/release/version.sh "$1"`, tree)
	shell(t, tree, `mkdir -p cmd/ursula/release; echo 'const next = "0.7.0"' >cmd/ursula/release/release.go; touch file`)
	return tree
}

func TestLaterCommitsSortHigher(t *testing.T) {
	tree := versionedTree(t)
	// These are the versions of earlier builds.
	versions := []string{"0.1.0", "0.6.0-gbf41286a296c", "0.6.0", "0.7.0-gffffffffffff"}
	// A rebase gives commits one time, and a wrong clock an earlier one.
	for _, at := range []int{epoch, epoch, epoch, epoch - 3600, epoch + 1, epoch + 3600} {
		commit(t, tree, at)
		versions = append(versions, versionOf(t, tree))
		shell(t, tree, "echo more >>file")
		versions = append(versions, versionOf(t, tree))
	}
	// As text, 0.10.0 would sort before 0.9.0.
	for _, next := range []string{"0.9.0", "0.10.0"} {
		shell(t, tree, `echo "const next = \"$1\"" >cmd/ursula/release/release.go`, next)
		commit(t, tree, epoch+7200)
		versions = append(versions, versionOf(t, tree), next)
	}
	// Spell the version as the Debian package does.
	debian := func(version string) string { return strings.Replace(version, "-", "~", 1) }
	for i, later := range versions[1:] {
		shell(t, tree, `set -x; dpkg --compare-versions "$1" lt "$2"`, debian(versions[i]), debian(later))
	}
	sorted := run(t, "node", append([]string{sdkModules(t, "semver", "bin", "semver.js")}, versions...)...)
	if want := strings.Join(versions, "\n") + "\n"; sorted != want {
		t.Errorf("npm's order is\n%swant\n%s", sorted, want)
	}
}

// make keeps earlier archives, because projects refer to them. Given several, npm may install any,
// and the last in the order of their names is 0.9.0, not 0.10.0.
func TestTheManualInstallsTheNewestArchiveOfTheSDK(t *testing.T) {
	clone := t.TempDir()
	shell(t, clone, "mkdir bin; touch --date yesterday bin/ursula-sdk-0.9.0.tgz; touch bin/ursula-sdk-0.10.0.tgz")
	command := regexp.MustCompile("npm install [^`\n]*bin/ursula-sdk-[^`\n]*")
	for _, page := range []string{"ai-chat.md", "sdk.md"} {
		text, err := os.ReadFile(harness.Path(t, "docs", "use", page))
		if err != nil {
			t.Fatal(err)
		}
		got := shell(t, clone, `CLONE=.; npm() { echo "$@"; }; `+string(command.Find(text)))
		if want := "install ./bin/ursula-sdk-0.10.0.tgz"; got != want {
			t.Errorf("%s runs npm with %q, want %q", page, got, want)
		}
	}
}

func TestVersionOfEachKindOfSource(t *testing.T) {
	origin := versionedTree(t)
	commit(t, origin, epoch-60)
	full := fmt.Sprintf("0.7.0-t%d.g%.12s", epoch, commit(t, origin, epoch))
	for _, c := range []struct{ name, commands, want string }{
		{"clone", `git clone "$1" .`, full},
		{"shallow and detached", `git clone --depth 1 "file://$1" .; git checkout --detach`, full},
		{"tagged", `git clone "$1" .; git update-ref refs/tags/v9.0.0 HEAD`, full},
		{"touched", `git clone "$1" .; touch --date yesterday file`, full},
		{"archive", `git -C "$1" archive HEAD | tar -x`, full},
		{"copy", `cp -R "$1"/* .`, "0.7.0-dev"},
	} {
		t.Run(c.name, func(t *testing.T) {
			other := t.TempDir() // a repository around the source does not count
			commit(t, other, epoch+60)
			shell(t, other, "mkdir source; cd source; "+c.commands, origin)
			if got := versionOf(t, filepath.Join(other, "source")); got != c.want {
				t.Errorf("the version is %s, want %s", got, c.want)
			}
		})
	}
	const change = "echo more >>file; infra/release/version.sh"
	first, second := shell(t, origin, change), shell(t, origin, change)
	if first == second || !strings.HasPrefix(first, full+".dirty") {
		t.Errorf("two changes of %s are %s and %s", full, first, second)
	}
}

func TestManifestsAreCurrent(t *testing.T) {
	tree := copyTree(t)
	commit(t, tree, epoch)
	if err := os.Remove(filepath.Join(tree, "package.json")); err != nil {
		t.Fatal(err)
	}
	shell(t, tree, "make manifests")
	if changes := shell(t, tree, "git diff"); changes != "" {
		t.Errorf("run make manifests:\n%s", changes)
	}
}
