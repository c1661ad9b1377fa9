package dist_test

import (
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// pythonBuildTools is where make has installed the build backend of the Python package.
func pythonBuildTools(t *testing.T) string { return harness.Path(t, "bin", "python-build") }

// installsWheel uses the wheel among the files of a release.
func installsWheel(t *testing.T, dist string) {
	const want = "1.2.3.dev1800000000+g0123456789ab"
	installsPython(t, filepath.Join(dist, "ursula_sdk-"+want+"-py3-none-any.whl"), want,
		harness.Start(t, harness.Config{Binary: file(dist, "amd64", "")}))
}

// installsPython installs the package with pip outside the checkout, and runs a program with it. It
// reaches no registry.
func installsPython(t *testing.T, source, version string, server *harness.Server) {
	got := shell(t, t.TempDir(), `PYTHONPATH="$2" python3 -m pip install --quiet --no-index --no-deps --no-build-isolation \
			--disable-pip-version-check --root-user-action=ignore --target site "$1" >&2
		test -e site/ursula/py.typed
		PYTHONPATH="site:$3" python3 -B "$4" "$5"`,
		source, pythonBuildTools(t), harness.Path(t, "integration", "client", "python_modules"), testdata(t, "follow.py"), server.URL())
	if !strings.HasSuffix(got, version+" ['hello']") {
		t.Errorf("the program prints %q, want the version %s and its message", got, version)
	}
}

func TestPythonPackageInstallsFromGit(t *testing.T) {
	origin := t.TempDir()
	shell(t, harness.Path(t), `cp -R --parents edge/python "$1"`, origin)
	number, _, _ := strings.Cut(versionOf(t, harness.Path(t)), "-")
	installsPython(t, "git+file://"+origin+"@"+commit(t, origin, epoch)+"#subdirectory=edge/python", number, harness.Start(t, harness.Config{}))
}

func TestVersionsOfTheWheel(t *testing.T) {
	for version, want := range map[string]string{
		"0.8.0":                       "0.8.0",
		"0.8.0-dev":                   "0.8.0.dev0",
		"0.8.0-rc.1":                  "0.8.0rc1",
		"0.8.0-acme.2":                "0.8.0.dev0+acme.2",
		"0.8.0-t17.gabc.dirty0123456": "0.8.0.dev17+gabc.dirty0123456",
		"0.10.0-t17.gabc":             "0.10.0.dev17+gabc",
	} {
		got := shell(t, t.TempDir(), `PYTHONPATH="$1" "$2" "$3" . 2>log; ls *.whl`, pythonBuildTools(t), harness.Path(t, "infra", "release", "wheel.sh"), version)
		if want = "ursula_sdk-" + want + "-py3-none-any.whl"; got != want {
			t.Errorf("the wheel of %s is %s, want %s", version, got, want)
		}
	}
}
