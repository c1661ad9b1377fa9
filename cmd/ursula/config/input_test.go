package config

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"ursula/core/base/textfile/textfiletest"
)

func TestSettingsFileInEveryEncoding(t *testing.T) {
	want := Default()
	want.Data, want.Cold.Grace, want.Cold.CacheBytes, want.Hot.Bytes = "/données", 7*24*time.Hour, 10e9, 512<<20
	want.CORSOrigin = "https://a.example,https://b.example"
	for name, raw := range textfiletest.Variants(`# settings
data = "/données"
cold-grace = "7d"
cold-cache = "10GB"
hot-bytes = "512Mi"
cors-origin = [
  "https://a.example",
  "https://b.example",
]
`) {
		if l, err := load(t, "--config", file(t, string(raw))); err != nil || l.Config != want {
			t.Errorf("%s: %+v, %v", name, l.Config, err)
		}
	}
}

func TestListsFromEverySource(t *testing.T) {
	const want = "1=[::1]:1,2=b:2"
	for _, text := range []string{want, " 2=b:2 , 1=[::1]:1, ", `["1=[::1]:1", '2=b:2']`} {
		if got := mustLoad(t, "--cluster-listen=localhost:1", "--peers", text).Config.Cluster.Peers; got != want {
			t.Errorf("--peers %s gives %q", text, got)
		}
	}
	t.Setenv("URSULA_ADMIN_HOSTS", `["a", "b"]`)
	c := mustLoad(t, "--cluster-listen=localhost:1", "--config", file(t, `peers = ["1=[::1]:1", "2=b:2"]`)).Config
	if c.AdminHosts != "a,b" || c.Cluster.Peers != want {
		t.Errorf("admin-hosts %q, peers %q", c.AdminHosts, c.Cluster.Peers)
	}
	if got, err := parseList("[::1]:1, [::2]:2"); err != nil || got != "[::1]:1,[::2]:2" {
		t.Errorf("IPv6 addresses give %q, %v", got, err)
	}
	for text, want := range map[string]string{
		`cors-origin = [1]`: "item 1, 1, is not text", `cors-origin = ["a,b"]`: "contains a comma", `cors-origin = '["a"'`: "is not an array",
		`cors-origin = []`: `cors-origin: "" is neither`, `data = ["a"]`: "a single value is wanted", `hot_bytes = 1`: "nearest known key is hot-bytes",
	} {
		if _, err := load(t, "--config", file(t, text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

func TestSyntaxErrorsNameWhatEditorsHide(t *testing.T) {
	for text, want := range map[string]string{"groups\u00a0= 1": "U+00A0", "data = \"caf\xe9\"": "not UTF-8", "# caf\xe9\n": "UTF-8"} {
		if _, err := load(t, "--config", file(t, text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestUnknownVariables(t *testing.T) {
	for name, want := range map[string]string{
		"URSULA_POLICY_FILE": "URSULA_POLICY", "URSULA_LISEN": "URSULA_LISTEN", "URSULA_CORS_ORIGINS": "URSULA_CORS_ORIGIN",
		"ursula_token": "URSULA_TOKEN", "URSULA_DATA_DIR": "URSULA_DATA", "URSULA_ADMIN_PORT": "URSULA_ADMIN_",
	} {
		got := UnknownVariables([]string{name + "=s3cret"})
		if len(got) != 1 || !strings.Contains(got[0], name) || !strings.Contains(got[0], "name is "+want) || strings.Contains(got[0], "s3cret") {
			t.Errorf("%s: %q, want a hint at %s", name, got, want)
		}
	}
	if got := UnknownVariables([]string{
		"PATH=/bin", "URSULA_TOKEN=x", "URSULA_NODES=x", "URSULA_TEST_SEED=1", "URSULA_EMPTY=",
		"URSULA_SERVICE_HOST=10.0.0.1", "URSULA_EDGE_SERVICE_PORT=80", "URSULA_SERVICE_PORT_HTTP=80", "URSULA_PORT=tcp://10.0.0.1:80",
		"URSULA_ADMIN_PORT=tcp://10.0.0.1:80", "URSULA_PORT_80_TCP=tcp://10.0.0.1:80", "URSULA_0_PORT_80_TCP_ADDR=10.0.0.1",
	}); len(got) > 0 {
		t.Errorf("warnings of known variables: %q", got)
	}
}

func TestUnknownVariableIsReportedWithTheErrorThatItCauses(t *testing.T) {
	t.Setenv("URSULA_INSECUR", "true")
	if l, err := load(t, "--listen=:1"); err == nil || len(l.Warnings) != 1 || !strings.Contains(l.Warnings[0], "URSULA_INSECURE") {
		t.Errorf("%q, %v", l.Warnings, err)
	}
}

func TestEveryVariableThatACommandReadsIsKnown(t *testing.T) {
	literal := regexp.MustCompile(`"(URSULA_[A-Z0-9_]+)"`)
	err := filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		for _, match := range literal.FindAllSubmatch(source, -1) {
			if len(UnknownVariables([]string{string(match[1]) + "=x"})) > 0 {
				t.Errorf("%s uses %s: add it to variableNames", path, match[1])
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestWarningsOfSettingsWithoutEffect(t *testing.T) {
	for args, want := range map[string]string{
		"--auth-audience=a":                        "auth-audience (flag --auth-audience) has no effect without auth jwt",
		"--auth=tokens --auth-tokens=f --insecure": "clients must still authenticate",
		"--zone=a": "without cluster-listen",
		"--cluster-listen=localhost:1 --replicas=5":               "without an s3:// store",
		"--cluster-insecure":                                      "without cluster-listen",
		"--cold-cache=1GB":                                        "without an s3:// store",
		"--s3-region=r":                                           "without an s3:// store",
		"--trace-sample=1":                                        "without otlp-endpoint",
		"--console=admin --admin-listen=:1":                       "other hosts can reach admin-listen",
		"--sse-heartbeat=1d":                                      "shorter than sse-rotate",
		"--cold-interval=24h":                                     "",
		"--cold-interval=24h1s":                                   "cold-interval counts as 24h",
		"--admin-hosts=a --admin-hosts=b":                         "only the last one counts",
		"--cors-origin=*":                                         "every web page",
		"--cors-origin=* --insecure":                              "every web page",
		"--cors-origin=* --auth=tokens --auth-tokens=f":           "",
		"--cors-origin=https://*.com":                             "anybody can get a subdomain of com",
		"--cors-origin=https://u:password@a.example":              `"https://u:xxxxx@a.example" allows no page`,
		"--cors-origin=https://*.a.example,HTTPS://B.example:443": "",
		"--cluster-listen=localhost:1 --zone=a --replicas=5 --cold=s3://bucket --cold-cache=1GB --s3-region=r": "",
		"--auth=tokens --auth-tokens=secret:tokens --s3-region=r":                                              "",
	} {
		got := mustLoad(t, strings.Fields(args)...).Warnings
		if want == "" && len(got) > 0 || want != "" && (len(got) != 1 || !strings.Contains(got[0], want)) {
			t.Errorf("%s: %q, want %q", args, got, want)
		}
	}
}

func TestWarningsOfSettingsForOtherRoles(t *testing.T) {
	path := file(t, mustLoad(t, "--groups=3").TOML())
	t.Setenv("URSULA_CONFIG", path)
	t.Setenv("URSULA_NODES", "a:1")
	edgeFlags := pflag.NewFlagSet("edge", pflag.ContinueOnError)
	AddEdgeFlags(edgeFlags)
	edge, err := Load(edgeFlags)
	if err != nil {
		t.Fatal(err)
	}
	lambda, _ := LoadForLambda()
	for want, got := range map[string][]string{
		"a node ignores these settings: nodes (environment URSULA_NODES)":                                        mustLoad(t).Warnings,
		"an edge ignores these settings: groups (file " + path + ")":                                             edge.Warnings,
		"a Lambda function ignores these settings: nodes (environment URSULA_NODES), groups (file " + path + ")": lambda.Warnings,
	} {
		if !slices.Equal(got, []string{want}) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
