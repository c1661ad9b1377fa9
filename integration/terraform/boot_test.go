package terraform_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
)

const bootDir = "terraform/modules/nodes/boot/"

func TestSizesFollowTheMachine(t *testing.T) {
	for _, row := range []struct {
		name                     string
		memory, disk, hot, cache int // MiB
	}{
		{"c7gd.medium", 1800, 56_000, 256, 22_400},
		{"m8gd.large", 7800, 112_000, 975, 44_800},
		{"i8g.4xlarge", 126_000, 3_570_000, 4096, 1_428_000},
		{"small disk", 64_000, 8000, 500, 3200},
		{"little memory", 1800, 1_000_000, 256, 28_800},
		{"too little for 256 MiB", 448, 56_000, 64, 7168},
	} {
		m := &machine{t: t, root: t.TempDir()}
		write(t, filepath.Join(m.root, "etc/ursula/size.env"), "of an earlier boot")
		m.program("getconf", fmt.Sprintf(`[[ $1 == PAGESIZE ]] && echo 4096 || echo %d`, row.memory*256))
		m.program("df", fmt.Sprintf(`printf '1M-blocks\n  %d\n'`, row.disk))
		m.run(read(t, bootDir+"size.sh"))
		want := fmt.Sprintf("URSULA_HOT_BYTES=%dMiB\nURSULA_COLD_CACHE=%dMiB\n", row.hot, row.cache)
		if got := m.read("etc/ursula/size.env"); got != want {
			t.Errorf("%s gets\n%swant\n%s", row.name, got, want)
		}
	}
}

// TestTerminationStopsTheNodeFirst runs terminate.sh against a metadata service on loopback, which
// fails once and reports the termination at the third question.
func TestTerminationStopsTheNodeFirst(t *testing.T) {
	var asked atomic.Int32
	metadata := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPut && r.URL.Path == "/latest/api/token":
			_, _ = io.WriteString(w, "token")
		case r.Header.Get("X-aws-ec2-metadata-token") != "token":
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path == "/latest/meta-data/instance-id":
			_, _ = io.WriteString(w, "i-1")
		case r.URL.Path != "/latest/meta-data/autoscaling/target-lifecycle-state", asked.Add(1) == 1:
			http.NotFound(w, r)
		case asked.Load() == 2:
			_, _ = io.WriteString(w, "InService")
		default:
			_, _ = io.WriteString(w, "Terminated")
		}
	}))
	defer metadata.Close()
	m := &machine{t: t, root: t.TempDir()}
	for _, name := range []string{"sleep", "systemctl", "aws"} {
		m.program(name, `echo "$(basename "$0") $*" >>"$ROOT/calls"`)
	}
	m.run("set -- "+metadata.URL+"\n"+read(t, bootDir+"terminate.sh"), "GROUP=ursula-b", "REGION="+region)

	want := "sleep 5\nsleep 5\nsystemctl stop ursula-agent.service\nsystemctl stop ursula.service\nsleep 15\n" +
		"aws autoscaling complete-lifecycle-action --region eu-west-1 --auto-scaling-group-name ursula-b " +
		"--lifecycle-hook-name drain --lifecycle-action-result CONTINUE --instance-id i-1\n"
	if got := m.read("calls"); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

// TestLogFilesAreBounded runs two rounds of logs.sh, and fills the node's file in between.
func TestLogFilesAreBounded(t *testing.T) {
	m := &machine{t: t, root: t.TempDir()}
	m.program("journalctl", `echo "a line of $6"`)
	m.program("sleep", `[[ ! -e slept ]] || exit 1; touch slept; truncate --size 33M ursula.log`)
	m.run("trap 'exit 0' EXIT\n"+read(t, bootDir+"logs.sh"), "LOGS_DIRECTORY="+m.root)

	if got := m.read("ursula-agent.log"); got != strings.Repeat("a line of ursula-agent.service\n", 2) {
		t.Errorf("the agent's file has %q", got)
	}
	line := "a line of ursula.service\n"
	if got := m.read("ursula.log"); got != line || !strings.HasPrefix(m.read("ursula.log.1"), line) {
		t.Errorf("the node's file was not rotated: it has %d bytes", len(got))
	}
}

func find(t *testing.T, state []resource, address string) resource {
	t.Helper()
	i := slices.IndexFunc(state, func(r resource) bool { return r.Address == address })
	if i < 0 {
		t.Fatalf("there is no %s", address)
	}
	return state[i]
}

// block returns the only nested block of that name.
func (r resource) block(name string) map[string]any {
	return r.Values[name].([]any)[0].(map[string]any)
}

// seconds returns the number that the pattern's group matches in a file.
func seconds(t *testing.T, file, pattern string) float64 {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(read(t, file))
	if match == nil {
		t.Fatalf("%s has no %s", file, pattern)
	}
	n, err := strconv.ParseFloat(match[1], 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// testStopTimes checks that each time limit of a stop leaves room for the one inside it.
func testStopTimes(t *testing.T, state []resource) {
	check := find(t, state, "module.load_balancer.aws_lb_target_group.node").block("health_check")
	if notice := check["interval"].(float64) * check["unhealthy_threshold"].(float64); notice > 10 {
		t.Errorf("the load balancer needs %v s to notice a failing /readyz, and nodes are built for 10 s", notice)
	}
	hook := find(t, state, `module.nodes.aws_autoscaling_group.node["a"]`).block("initial_lifecycle_hook")
	stop := seconds(t, bootDir+"ursula.service", `TimeoutStopSec=(\d+)`)
	poll, logs := seconds(t, bootDir+"terminate.sh", `do sleep (\d+)`), seconds(t, bootDir+"terminate.sh", `\nsleep (\d+)`)
	if timeout := hook["heartbeat_timeout"].(float64); timeout < poll+stop+logs {
		t.Errorf("the hook ends after %v s, and a stop may take %v s", timeout, poll+stop+logs)
	}
	for _, flag := range []string{
		fmt.Sprint("--lifecycle-hook-name ", hook["name"]), fmt.Sprint("--lifecycle-transition ", hook["lifecycle_transition"]),
		fmt.Sprint("--heartbeat-timeout ", hook["heartbeat_timeout"]), fmt.Sprint("--default-result ", hook["default_result"]),
	} {
		if !strings.Contains(read(t, "terraform/replace-machines.sh"), flag) {
			t.Errorf("the hook of replace-machines.sh lacks %s", flag)
		}
	}
}

// testRole checks that machines may create the CA's secret, whose ARN has no suffix until it
// exists.
func testRole(t *testing.T, state []resource) {
	var policy struct {
		Statement []struct {
			Sid      string
			Resource json.RawMessage
		}
	}
	if err := json.Unmarshal([]byte(find(t, state, "module.nodes.aws_iam_role_policy.node").text("policy")), &policy); err != nil {
		t.Fatal(err)
	}
	granted := map[string]string{}
	for _, statement := range policy.Statement {
		granted[statement.Sid] = string(statement.Resource)
	}
	for _, sid := range []string{"CA", "Secrets"} {
		for _, name := range []string{"ursula/ca", "ursula/ca-*", "ursula/edge", "ursula/edge-*"} {
			if !strings.Contains(granted[sid], `:secret:`+name+`"`) {
				t.Errorf("the statement %s lacks %s: %s", sid, name, granted[sid])
			}
		}
	}
}
