package client

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/credentials"
	"ursula/integration/lib/deployment"
	"ursula/integration/lib/flaky"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestSDKBasics runs the main suites of edge/sdk, in a project outside the checkout, against
// servers that want credentials.
func TestSDKBasics(t *testing.T) {
	testtier.Basic(t)
	harness.ParallelBusy(t)
	runSDK(t, installPacked(t, ""), basicSuites())
}

func basicSuites() []string { return []string{"appends", "client", "providers", "sign", "state"} }

// TestChatHandler runs the main suite of chats.
func TestChatHandler(t *testing.T) {
	harness.ParallelBusy(t)
	runOnOneNode(t, installPacked(t, ""), "", []string{chatSuite})
}

const chatSuite = "handler"

// TestSDK runs the other suites that need no browser.
func TestSDK(t *testing.T) {
	testtier.In(t, testtier.Clients)
	harness.ParallelBusy(t)
	project := installPacked(t, "")
	files, _ := filepath.Glob(filepath.Join(project, "*.test.js"))
	elsewhere := slices.Concat(basicSuites(), browserSuites(), []string{chatSuite})
	var suites []string
	for _, file := range files {
		if suite := strings.TrimSuffix(filepath.Base(file), ".test.js"); !slices.Contains(elsewhere, suite) {
			suites = append(suites, suite)
		}
	}
	runSDK(t, project, suites, modelSeeds(t, 0, 1, 12))
}

// TestSDKInChromium runs the suites that need a browser.
func TestSDKInChromium(t *testing.T) {
	testtier.In(t, testtier.Browsers)
	harness.ParallelBrowser(t)
	runSDK(t, installPacked(t, ""), browserSuites(), chromiumVar+"="+chromium(t))
}

func browserSuites() []string { return []string{"browser", "cache", "chat", "tabs"} }

// runSDK gives only some suites a cluster, unless the run is long.
func runSDK(t *testing.T, project string, suites []string, more ...string) {
	var onCluster, onOneNode []string
	for _, suite := range suites {
		if testtier.IsLong() || slices.Contains([]string{"appends", "browser", "client", "presence"}, suite) {
			onCluster = append(onCluster, suite)
		} else {
			onOneNode = append(onOneNode, suite)
		}
	}
	var parts sync.WaitGroup
	defer parts.Wait()
	if len(onOneNode) > 0 {
		parts.Go(func() { t.Run("node", func(t *testing.T) { runOnOneNode(t, project, "", onOneNode, more...) }) })
	}
	t.Run("cluster", func(t *testing.T) {
		c := credentials.New(t)
		server := deployment.Cluster(t, append(flags(), c.Flags()...)...)
		proxy, env := behindProxy(t, server.URL(), c)
		env = append(env, "URSULA_TEST_CONTROL_URL="+serve(t, controlOf(server, proxy, c)))
		for _, suite := range onCluster { // in turn, because they kill nodes
			t.Run(suite, func(t *testing.T) { runSuite(t, project, slices.Concat(env, more), suite+".test.js") })
		}
		if slices.Contains(onCluster, lossySuite) && proxy.Lost() == 0 {
			t.Error("no response to an upload was lost")
		}
	})
}

// modelSeeds returns the variable that selects the seeds of the model: usual or long of them,
// beginning at testtier.Seed plus offset. The caller's environment overrides it.
func modelSeeds(t *testing.T, offset, usual, long uint64) string {
	const name = "URSULA_MODEL_SEEDS"
	first := testtier.Seed(t) + offset
	last := first + testtier.Scale(usual, long) - 1
	return name + "=" + cmp.Or(os.Getenv(name), fmt.Sprintf("%d-%d", first, last))
}

// modelHistories returns the variable that selects the model's fixed histories by their titles. A
// long run has all.
func modelHistories(usual string) string {
	return "URSULA_MODEL_HISTORIES=" + testtier.Scale(usual, "")
}

// TestSDKWithTheLowestPeers installs the lowest versions of Yjs and Loro that the package accepts.
func TestSDKWithTheLowestPeers(t *testing.T) {
	testtier.In(t, testtier.Clients)
	harness.ParallelBusy(t)
	project := installPacked(t, "-lowest")
	for name, accepted := range readManifest(t, harness.Path(t, "edge", "sdk")).PeerDependencies {
		if version := readManifest(t, filepath.Join(project, "node_modules", name)).Version; accepted != "^"+version {
			t.Fatalf("the SDK accepts %s %s, but the package %[1]s-lowest is %[3]s", name, accepted, version)
		}
	}
	suites := []string{"model", "presence", "providers"}
	runOnOneNode(t, project, "", testtier.Scale(suites, append(suites, "invariants", "stored", "appends", "proxies")), modelSeeds(t, 12, 1, 4), modelHistories("^rich text|difference|shallow|^waiting|import"))
}

// TestSDKWithTheLastRelease runs against the server of the last release, as during an upgrade.
func TestSDKWithTheLastRelease(t *testing.T) {
	testtier.In(t, testtier.Releases)
	harness.ParallelBusy(t)
	suites := []string{"appends", "providers"}
	runOnOneNode(t, installPacked(t, ""), harness.Earlier(t), testtier.Scale(suites, append(suites, "model", "presence", "proxies", "stored")), modelSeeds(t, 20, 1, 4))
}

// runOnOneNode runs suites, two at a time, against a program, or against the one under test if that
// is "".
func runOnOneNode(t *testing.T, project, program string, suites []string, more ...string) {
	c := credentials.New(t)
	server := harness.Start(t, harness.Config{Binary: program, Args: append(flags(), c.Flags()...)})
	var running sync.WaitGroup
	turns := make(chan struct{}, 2)
	for _, suite := range suites {
		turns <- struct{}{}
		running.Go(func() {
			defer func() { <-turns }()
			t.Run(suite, func(t *testing.T) {
				proxy, env := behindProxy(t, server.URL(), c)
				runSuite(t, project, append(env, more...), suite+".test.js")
				if suite == lossySuite && proxy.Lost() == 0 {
					t.Error("no response to an upload was lost")
				}
			})
		})
	}
	running.Wait()
}

// TestSDKAfterARestoreAndACopy is the operator for recovery.js.
func TestSDKAfterARestoreAndACopy(t *testing.T) {
	harness.Parallel(t)
	store := "dir:" + t.TempDir()
	server, second := harness.Start(t, harness.Config{Args: []string{"--cold", store}}), harness.Start(t, harness.Config{})
	operator := http.NewServeMux()
	offer := func(action string, do func(*http.Request) error) {
		operator.HandleFunc("POST /"+action, func(w http.ResponseWriter, r *http.Request) {
			if err := do(r); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			}
		})
	}
	command := func(args ...string) error {
		_, err := harness.TryCommand(t.Context(), nil, args...)
		return err
	}
	offer("backup", func(*http.Request) error {
		return command("ctl", "backup", "create", "b", "--admin", server.AdminURL(), "--secret-file", server.AdminSecret())
	})
	offer("restore", func(*http.Request) error {
		server.Kill()
		if err := os.RemoveAll(server.Dir()); err != nil {
			return err
		}
		if err := command("ctl", "restore", "--force", "--from", store, "--backup", "b", "--data", server.Dir()); err != nil {
			return err
		}
		return server.Revive(t.Context())
	})
	offer("copy", func(r *http.Request) error {
		path := wire.Path(r.FormValue("stream"))
		return command("stream", "copy", server.URL()+path, second.URL()+path)
	})
	env := []string{harness.URLVar + "=" + server.URL(), "URSULA_TEST_COPY_URL=" + second.URL(), "URSULA_TEST_CONTROL_URL=" + serve(t, operator)}
	runSuite(t, installPacked(t, ""), env, "recovery.js")
}

// lossySuite uploads through the proxy that loses responses.
const lossySuite = "providers"

// behindProxy returns a proxy that loses responses of a server, and the environment that names both
// and the credentials.
func behindProxy(t *testing.T, server string, c *credentials.Credentials) (*flaky.Proxy, []string) {
	target, _ := url.Parse(server)
	proxy := flaky.New(target, loseEvery)
	return proxy, []string{harness.URLVar + "=" + server, "URSULA_TEST_PROXY_URL=" + serve(t, proxy), "URSULA_TEST_TOKEN=" + c.Token, "URSULA_TEST_SECRET=" + c.Secret()}
}

// runSuite requires that a file has tests, and that all of them pass.
func runSuite(t *testing.T, project string, env []string, file string) {
	t.Helper()
	start := time.Now()
	env = append([]string{"URSULA_TEST_SDK=" + harness.Path(t, "edge", "sdk")}, env...)
	report := runIn(t, project, env, "node", "--test-reporter=tap", file)
	summary := regexp.MustCompile(`\n# pass ([1-9]\d*)\n# fail 0\n# cancelled 0\n# skipped 0\n# todo 0\n`).FindStringSubmatch(report)
	if summary == nil {
		t.Fatalf("want all tests of %s to pass:\n%s", file, report)
	}
	t.Logf("%s: %s passed in %.1f s", file, summary[1], time.Since(start).Seconds())
}

// manifest is a package.json.
type manifest struct {
	Version                        string
	Dependencies, PeerDependencies map[string]string
}

func readManifest(t *testing.T, dir string) (m manifest) {
	text, err := os.ReadFile(filepath.Join(dir, "package.json"))
	if err == nil {
		err = json.Unmarshal(text, &m)
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// installPacked returns a project with the tests, the result of npm pack, and only the packages
// that its manifest names. Peers come from the aliases that have the suffix. The tests themselves
// get fast-check.
func installPacked(t *testing.T, peerSuffix string) string {
	sdk, project := harness.Path(t, "edge", "sdk"), t.TempDir()
	packed := filepath.Join(project, "node_modules", "@ursula", "sdk")
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	check(os.CopyFS(project, os.DirFS(filepath.Join(sdk, "test"))))
	check(os.WriteFile(filepath.Join(project, "package.json"), []byte(`{"type":"module"}`), 0o600))
	check(os.MkdirAll(packed, 0o700))
	// The SDK has already been built by make.
	runIn(t, sdk, nil, "npm", "pack", "--offline", "--ignore-scripts", "--pack-destination", project)
	archives, _ := filepath.Glob(filepath.Join(project, "*.tgz"))
	runIn(t, packed, nil, "tar", append([]string{"--strip-components=1", "-xzf"}, archives...)...)
	var install func(name, alias string)
	install = func(name, alias string) {
		dir := filepath.Join(project, "node_modules", name)
		if _, err := os.Stat(dir); err == nil {
			return
		}
		check(os.CopyFS(dir, os.DirFS(filepath.Join(sdk, "node_modules", alias))))
		for name := range readManifest(t, dir).Dependencies {
			install(name, name)
		}
	}
	install("fast-check", "fast-check")
	for name := range readManifest(t, packed).Dependencies {
		install(name, name)
	}
	for name := range readManifest(t, packed).PeerDependencies {
		install(name, name+peerSuffix)
	}
	return project
}
