package terraform_test

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
)

const (
	checkedToken      = "ursula_s3cret"
	checkedSingleNode = "name=u\nregion=eu-west-1\nendpoint=URL\nnodes=a\nbucket=b\n"
	checkedProduction = "name=u\nregion=eu-west-1\nendpoint=URL\nnodes=a b\nbucket=b\n" +
		"edges=arn:edges\nfunction=URL/function/\nmetrics=cloudwatch\nalarms=arn:topic\n"
	checkedStatus = `Success	cluster X, 3 groups, as node a sees it (0.7.0)
healthy

NODE  ADDRESS        ZONE        STATE   SINCE                ANSWERS  LEADS  VOTES  LEARNS  LAG  NOTE
a     10.0.0.1:4441  eu-west-1a  active  2026-01-01 00:00:00  yes      3      3      0       0    -
`
	checkedMember = "b 10.0.0.2:4441 eu-west-1b active 2026-01-01 00:00:00 "
)

// checkedReplies has what the programs that check.sh calls print, by subcommand or object. With a
// leading "!" they fail. KEY.first holds for the first call only, and the key "http" names a fault
// of checkedEndpoint.
type checkedReplies map[string]string

func checkedHealthy() checkedReplies {
	return checkedReplies{
		"output":                       checkedProduction + "traces=xray",
		"check":                        "ok    create",
		"get-secret-value":             "# a comment\n# " + checkedToken + "\n[[token]]",
		"describe-auto-scaling-groups": "u-a\ti-a\nu-b\ti-b",
		"describe-scaling-activities":  "You have requested more vCPU capacity",
		"send-command":                 "command",
		"get-command-invocation":       checkedStatus + checkedMember + "yes 0 3 0 0 -",
		"root.json":                    `{"applied":5}`,
		"heartbeat.json":               `{"groups":[{"applied":5},{"applied":10}]}`,
		"describe-target-health":       "healthy\ndraining",
		"batch-get-traces":             "ARGUMENT",
		"get-metric-data": "a/disk_used_percent\na/ursula_agent_alarm\na/ursula_store_failing\n" +
			"b/disk_used_percent\nb/ursula_agent_alarm\nb/ursula_store_failing\nedge/ursula_certificate_remaining_seconds",
		"list-subscriptions-by-topic": "PendingConfirmation\tarn:topic:1",
		"describe-alarms":             "u-errors\tTrue\tOK",
	}
}

// checkedEndpoint plays the load balancer, and below /function the function's URL.
func checkedEndpoint(t *testing.T, fault string) string {
	var mu sync.Mutex
	var stream []byte
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		function := strings.HasPrefix(r.URL.Path, "/function/")
		switch {
		case fault == "hangs up":
			panic(http.ErrAbortHandler)
		case r.Header.Get("Authorization") != "Bearer "+checkedToken:
			w.WriteHeader(http.StatusUnauthorized)
		case fault == "nodes", fault == "edges" && r.URL.Query().Has("live"), fault == "function" && function:
			w.WriteHeader(http.StatusBadGateway)
		case r.Method == http.MethodPut:
			stream, _ = io.ReadAll(r.Body)
		case r.Method == http.MethodDelete:
			stream = nil
		case fault != "empty":
			if function || fault != "not routed" {
				w.Header().Set("Age", "3")
			}
			_, _ = w.Write(stream)
		}
	}))
	t.Cleanup(func() {
		server.Close()
		if stream != nil {
			t.Error("the scratch stream was not deleted")
		}
	})
	return server.URL
}

// checked runs check.sh on a deployment that is healthy but for changes, and returns its output and
// exit status.
func checked(t *testing.T, changes checkedReplies, args ...string) (string, int) {
	t.Helper()
	m := &machine{t: t, root: t.TempDir()}
	replies, url := checkedHealthy(), checkedEndpoint(t, changes["http"])
	maps.Copy(replies, changes)
	for key, reply := range replies {
		write(t, filepath.Join(m.root, key), strings.ReplaceAll(reply, "URL", url))
	}
	const record = `echo "$*" >>"$ROOT/calls"` + "\n"
	write(t, filepath.Join(m.root, "calls"), "")
	for program, key := range map[string]string{"aws": "$2", "terraform": "$2", "ursula": "$1"} {
		m.program(program, record+`file=$ROOT/`+key+`
[[ $2 != --help ]] || exit 0
[[ $2 != cp ]] || file=$ROOT/${3##*/}
reply=$(<"$file")
if [[ -e $file.first ]]; then reply=$(<"$file.first"); rm "$file.first"; fi
if [[ $reply == INTERRUPT ]]; then kill -INT "$PPID"; exit 1; fi
if [[ $reply == '!'* ]]; then echo "${reply:1}" >&2; exit 1; fi
echo "${reply/ARGUMENT/$4}"`)
	}
	m.program("curl", record+`PATH=${PATH#*:} exec curl "$@"`)
	m.program("sleep", "")

	cmd := exec.CommandContext(t.Context(), "bash", append([]string{"-xc", read(t, "terraform/check.sh"), "check.sh"}, args...)...)
	cmd.Env = append(isolated(unreachable), "ROOT="+m.root, "URSULA_TOKEN="+changes["URSULA_TOKEN"],
		"PATH="+filepath.Join(m.root, "doubles")+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	if shown := string(out) + m.read("calls"); strings.Contains(shown, checkedToken) {
		t.Errorf("the token is in the output or in arguments:\n%s", shown)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

func TestCheckPasses(t *testing.T) {
	for name, c := range map[string]struct {
		changes checkedReplies
		ok      int
	}{
		"single node": {checkedReplies{"output": checkedSingleNode}, 4},
		"own token":   {checkedReplies{"output": checkedSingleNode, "URSULA_TOKEN": checkedToken, "get-secret-value": "!AccessDenied"}, 4},
		"receiver":    {checkedReplies{"output": checkedProduction + "traces=otlp", "get-metric-data.first": "a/ursula_trace_spans_sent_total"}, 9},
		"after waiting": {checkedReplies{
			"describe-auto-scaling-groups.first": "u-a\tNone", "send-command.first": "!InvalidInstanceId",
			"get-command-invocation.first": "!InvocationDoesNotExist", "root.json.first": "!404", "describe-target-health.first": "initial",
			"batch-get-traces.first": "", "get-metric-data.first": "", "describe-alarms.first": "u-silent-a\tTrue\tALARM",
		}, 9},
	} {
		t.Run(name, func(t *testing.T) {
			out, status := checked(t, c.changes, "--wait", "120")
			if status != 0 || strings.Count(out, "\nok ") != c.ok || strings.Count(out, "\nskip ") != 9-c.ok {
				t.Errorf("exit status %d, want 0 with %d lines ok:\n%s", status, c.ok, out)
			}
		})
	}
}

func TestCheckFailsEachLineWithARemedy(t *testing.T) {
	for _, c := range []struct{ line, key, reply, finding, remedy string }{
		{"endpoint", "http", "hangs up", "curl: ", "Route 53"},
		{"endpoint", "http", "nodes", "answers 502", "the line nodes"},
		{"endpoint", "http", "empty", "other bytes", "the line nodes"},
		{"endpoint", "URSULA_TOKEN", "revoked", "answers 401", "Set URSULA_TOKEN"},
		{"endpoint", "get-secret-value", "[[token]]", "no longer shows", "Set URSULA_TOKEN"},
		{"nodes", "describe-auto-scaling-groups", "u-a\ti-a", "no Auto Scaling group u-b", "terraform apply"},
		{"nodes", "describe-auto-scaling-groups", "u-a\ti-a\nu-b\tNone", "node b has no machine: .*vCPU", "apply again"},
		{"nodes", "send-command", "!AccessDeniedException", "ssm send-command", "#tools-and-permissions"},
		{"nodes", "get-command-invocation", "InProgress", "InProgress", "#look-at-a-node"},
		{"nodes", "get-command-invocation", checkedStatus, "not voting: b", "#look-at-a-node"},
		{"nodes", "get-command-invocation", checkedStatus + checkedMember + "yes 0 0 3 9 -", "not voting: b", "#look-at-a-node"},
		{"nodes", "get-command-invocation", checkedStatus + checkedMember + "no 0 3 0 0 -", "not voting: b", "#look-at-a-node"},
		{"nodes", "get-command-invocation", strings.Replace(checkedStatus, "healthy", "not healthy: slow", 1) + checkedMember + "yes 0 3", "slow", "#look-at-a-node"},
		{"streams", "check", "!Likely cause: " + checkedToken, "fails", "Likely cause"},
		{"checkpoint", "root.json", "!Not Found", "Not Found", "#the-object-store-fails"},
		{"checkpoint", "heartbeat.json", `{"groups":[{"applied":5},{"applied":0}]}`, "no checkpoint", "#the-object-store-fails"},
		{"edges", "describe-target-health", "", "0 healthy", "push-image.sh"},
		{"edges", "describe-target-health", "healthy\nunhealthy", "1 unhealthy", "/ursula/u/edge"},
		{"edges", "http", "edges", "answers 502", "/ursula/u/edge"},
		{"function", "http", "function", "answers 502", "/aws/lambda/u-reader"},
		{"function", "http", "not routed", "not from S3", "/aws/lambda/u-reader"},
		{"trace", "batch-get-traces", "", "X-Ray lacks", "collectors"},
		{"trace", "output", checkedProduction + "traces=otlp", "no span", "otlp_secret"},
		{"metrics", "get-metric-data", "a/disk_used_percent", "for a/ursula_agent_alarm .* edge/", "#metrics-have-stopped"},
		{"alarms", "list-subscriptions-by-topic", "", "nobody", "alarm_email"},
		{"alarms", "list-subscriptions-by-topic", "PendingConfirmation", "nobody", "Confirm"},
		{"alarms", "describe-alarms", "!Could not connect", "Could not connect", "connection to AWS"},
		{"alarms", "describe-alarms", "", "no alarm", "terraform apply"},
		{"alarms", "describe-alarms", "u-errors\tFalse\tOK", "disabled: u-errors", "terraform apply"},
		{"alarms", "describe-alarms", "u-errors\tTrue\tALARM", "raised: u-errors", "description"},
	} {
		t.Run(c.line+" "+c.finding, func(t *testing.T) {
			out, status := checked(t, checkedReplies{c.key: c.reply}, "--wait", "0")
			want := regexp.MustCompile(`\nFAIL +` + c.line + ` .*` + c.finding + `.*\n +.*` + c.remedy)
			if status != 1 || !want.MatchString(out) || strings.Count(out, "\nFAIL") != 1 {
				t.Errorf("exit status %d, want 1 and only the failure %s:\n%s", status, want, out)
			}
		})
	}
}

func TestCheckStopsOnAnInterrupt(t *testing.T) {
	if out, status := checked(t, checkedReplies{"check": "INTERRUPT"}); status != 130 || strings.Contains(out, "checkpoint") {
		t.Errorf("exit status %d, want 130 before the next line:\n%s", status, out)
	}
}

func TestCheckRefusesBadInput(t *testing.T) {
	for args, want := range map[string]string{"--wait": "usage:", "--wait 5m": "usage:", "--help": "usage:", "a b": "usage:", "a": "terraform apply"} {
		if out, status := checked(t, checkedReplies{"output": "Warning: No outputs found"}, strings.Fields(args)...); status != 2 || !strings.Contains(out, want) {
			t.Errorf("%s: exit status %d, want 2 and %q:\n%s", args, status, want, out)
		}
	}
}
