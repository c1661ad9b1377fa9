package dist_test

import (
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// TestInstallFromGit installs the server, the Go client and the SDK from a repository with the
// working tree.
func TestInstallFromGit(t *testing.T) {
	testtier.LongOnly(t)
	origin, prefix := copyTree(t), t.TempDir()
	hash, url := commit(t, origin, epoch), "file://"+origin
	version := versionOf(t, origin)
	shell(t, t.TempDir(), `git clone --depth 1 "$1" ursula; make -C ursula install PREFIX="$2" VERSION=; rm -rf ursula`, url, prefix)
	server := startInstalled(t, prefix, version)

	t.Run("Go client", func(t *testing.T) {
		// Git maps the address to the local repository. Other modules come from this machine's
		// module cache.
		shell(t, t.TempDir(), `export GOPROXY="file://$(go env GOMODCACHE)/cache/download" GONOPROXY=example.test GOSUMDB=off GOWORK=off
			export GOMODCACHE="$4" GOFLAGS="$(go env GOFLAGS) -modcacherw" GIT_ALLOW_PROTOCOL=file:https GIT_CONFIG_GLOBAL="$PWD/gitconfig"
			git config --global --add "url.$1.insteadOf" https://example.test/ursula
			git config --global --add "url.$1.insteadOf" https://example.test/ursula.git
			cp "$3" .
			go mod init example.com/hello
			echo "replace ursula => example.test/ursula.git $2" >>go.mod
			go mod tidy
			go run . "$5"`, url, hash, testdata(t, "follow.go"), t.TempDir(), server.URL()+"/v1/stream/go")
	})
	t.Run("SDK", func(t *testing.T) {
		number, _, _ := strings.Cut(version, "-")
		upgradesSDK(t, server, "git+"+url+"#"+hash, number)
	})
}

// installsFromPackages uses the SDK's archive with the server of the Debian package.
func installsFromPackages(t *testing.T, dist string) {
	root := t.TempDir()
	run(t, "dpkg-deb", "--extract", file(dist, "amd64", ".deb"), root)
	server := startInstalled(t, filepath.Join(root, "usr"), version)
	upgradesSDK(t, server, filepath.Join(dist, "ursula-sdk-"+version+".tgz"), version)
}

func startInstalled(t *testing.T, prefix, version string) *harness.Server {
	t.Helper()
	program := filepath.Join(prefix, "bin", "ursula")
	if said := run(t, program, "--version"); !strings.HasPrefix(said, "ursula "+version+" (") {
		t.Errorf("it calls itself %q, want %s", said, version)
	}
	return harness.Start(t, harness.Config{Binary: program})
}

// upgradesSDK runs a program with the SDK of the last release, installs the SDK from source over
// that, and runs the program again.
func upgradesSDK(t *testing.T, server *harness.Server, source, version string) {
	useLocalRegistry(t)
	project := t.TempDir()
	shell(t, project, `echo {} >package.json; cp "$1" .; npm install "$2" yjs loro-crdt`, testdata(t, "follow.mjs"), packSDK(t, harness.LastRelease().Commit))
	shell(t, project, `node follow.mjs "$1"`, server.URL()+"/v1/stream/before")

	shell(t, project, `npm install "$1"; npm ci`, source)
	if got := shell(t, project, `node --print 'require("./node_modules/@ursula/sdk/package.json").version'`); got != version {
		t.Errorf("the SDK's version is %s, want %s", got, version)
	}
	shell(t, project, `code=$(dirname "$(node --print 'require.resolve("@ursula/sdk")')")
		ls "$code/index.d.ts"
		diff node_modules/@ursula/sdk/README.md "$1/../README.md"
		diff --recursive --exclude '*.d.*ts' "$code" "$1"`, harness.Path(t, "edge", "sdk", "dist"))
	shell(t, project, `node follow.mjs "$1"`, server.URL()+"/v1/stream/after")
}

// packSDK returns the archive of a commit's SDK.
func packSDK(t *testing.T, commit string) string {
	dir := t.TempDir()
	shell(t, harness.Path(t), `git cat-file -e "$1" || git fetch --no-tags origin "$1"; git archive "$1:edge/sdk" | tar -x -C "$2"`, commit, dir)
	// The local registry has only today's version of each dependency.
	shell(t, dir, `npm pkg set --json "dependencies=$(node --print 'JSON.stringify(require(process.argv[1]).dependencies)' "$1")"`, harness.Path(t, "edge", "sdk", "package.json"))
	shell(t, dir, `ln -s "$1" node_modules; node_modules/.bin/tsc --noCheck --declaration false; npm pack --ignore-scripts`, sdkModules(t))
	return filepath.Join(dir, shell(t, dir, "ls *.tgz"))
}

func testdata(t *testing.T, name string) string {
	return harness.Path(t, "integration", "dist", "testdata", name)
}
