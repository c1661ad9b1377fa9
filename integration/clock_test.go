package integration

import (
	"go/ast"
	"os"
	"regexp"
	"testing"

	"ursula/integration/lib/testtier"
)

// systemClockReaders lists the source files of servers that use the system's wall clock, each with
// the reason.
func systemClockReaders() map[string]string {
	const offline = "ctl restore runs without a server"
	return map[string]string{
		"control/console/appends.go":            "the time is for finding lines of the log",
		"control/health/health.go":              "crypto/tls checks certificates by the system's clock",
		"core/restore/plan.go":                  offline,
		"core/restore/restore.go":               offline,
		"core/restore/retire.go":                offline,
		"core/restore/verify.go":                offline,
		"edge/archive/heartbeat.go":             "an age that must include the time in which a function was suspended",
		"infra/aws/remotefile/remotefile.go":    "likewise, and a negative age counts as old",
		"infra/otel/otlp/client.go":             "the age of a secret includes the time for which a function was suspended",
		"infra/credentials/jwt/keys.go":         "likewise",
		"infra/rpc/rafttransport/heartbeats.go": "only the phase within a period counts",
	}
}

// TestServersReadTheWallClockThroughTheirOptions finds time.Now where its monotonic reading is
// dropped. Such a time bypasses --clock-offset, and a pause that is measured with it lasts a day
// after the clock was a day ahead. The test does not follow variables.
func TestServersReadTheWallClockThroughTheirOptions(t *testing.T) {
	testtier.Slow(t)
	wall := regexp.MustCompile(`time\.Now\(\)(\.Add\([^()]*\))?\.(Unix|UTC|Format|Round|Truncate)|time\.(Since|Until)\((time\.Unix|\w+\.Round)`)
	servers := []string{"ursula/core/...", "ursula/control/...", "ursula/edge/...", "ursula/infra/...", "ursula/cmd/ursula/server"}
	others := []string{"ursula/core/client/...", "ursula/infra/bench/...", "ursula/infra/release/..."}
	for _, file := range sourceTree(t) {
		if file.test || !matchesAny(servers, file.pkg) || matchesAny(others, file.pkg) {
			continue
		}
		source, err := os.ReadFile("../" + file.path)
		if err != nil {
			t.Fatal(err)
		}
		if call := wall.Find(source); call != nil && systemClockReaders()[file.path] == "" {
			t.Errorf("%s has %s: use the Now of its options for a date, keep the time.Time for a duration, or add the file to systemClockReaders", file.path, call)
		}
	}
}

// The import rules cannot see a go statement, and package wake needs packages time and backoff for
// durations.
func TestSubscriptionRulesHaveNoClockOrGoroutine(t *testing.T) {
	durations := regexp.MustCompile(`^(Duration|Millisecond|Second|Minute|Hour|Schedule|Jitter)$`)
	for _, file := range sourceTree(t) {
		if file.test || file.pkg != "ursula/core/subscription/state" && file.pkg != "ursula/core/subscription/wake" {
			continue
		}
		for node := range ast.Preorder(file.syntax) {
			switch n := node.(type) {
			case *ast.GoStmt:
				t.Errorf("%s starts a goroutine", file.path)
			case *ast.SelectorExpr:
				if x, ok := n.X.(*ast.Ident); ok && (x.Name == "time" || x.Name == "backoff") && !durations.MatchString(n.Sel.Name) {
					t.Errorf("%s uses %s.%s: take the time as an argument", file.path, x.Name, n.Sel.Name)
				}
			}
		}
	}
}
