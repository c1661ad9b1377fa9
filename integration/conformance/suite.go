// Package conformance runs the official Durable Streams server suite, unchanged, against a server
// at some address. Its own tests do so for single nodes.
//
// It knows how many tests the pinned suite has, so a run that finds fewer fails.
package conformance

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/vitest"
)

// suiteSize is how many tests version 0.3.6 of the suite has with subscriptions.
const suiteSize = 338

// longPoll is the server's long-poll timeout. Some tests wait for it to expire, and others must
// complete two appends within it.
const longPoll = 3 * time.Second

// slowGroups matches the groups of tests that wait for timers or generate many inputs. They take
// nine tenths of the suite's time, and have slowTests tests.
const (
	slowGroups = "TTL Expiration Behavior|Fork - TTL and Expiry|Chunking and Large Payloads|Property-Based Tests"
	slowTests  = 42
)

// subscriptionTests is how many tests the suite skips when WithoutSubscriptions is set.
const subscriptionTests = 6

// WithoutSubscriptions is the environment variable for a server that has no subscriptions.
const WithoutSubscriptions = "URSULA_TEST_SUBSCRIPTIONS=off"

// EdgeFlags are the flags of "ursula edge" that the suite counts on.
func EdgeFlags() []string { return []string{"--long-poll-timeout", longPoll.String()} }

// ServeFlags are the flags of "ursula serve" that the suite counts on.
func ServeFlags() []string { return append(EdgeFlags(), "--allow-loopback-webhooks") }

// Run runs the whole suite against the server at url, such as "http://127.0.0.1:4437". Every test
// must be there and pass. The suite gets env, NAME=value.
func Run(t testing.TB, url string, env ...string) {
	t.Helper()
	run(t, url, nil, 0, env)
}

// RunQuick is Run without the slow groups of tests, except in a long run.
func RunQuick(t testing.TB, url string, env ...string) {
	t.Helper()
	run(t, url, testtier.Scale([]string{"--testNamePattern", "^(?!" + slowGroups + ")"}, nil), testtier.Scale(slowTests, 0), env)
}

// RunAtRoot is RunQuick at another root than /v1/stream/. It also leaves out the one test that
// offers the server a webhook on another host, whose refusal does not depend on the root.
func RunAtRoot(t testing.TB, url, root string) {
	t.Helper()
	pattern := "^(?!.*rejects unsafe webhook URLs" + testtier.Scale("|"+slowGroups, "") + ")"
	run(t, url, []string{"--testNamePattern", pattern}, 1+testtier.Scale(slowTests, 0), []string{"URSULA_TEST_ROOT=" + root})
}

func run(t testing.TB, url string, args []string, skipped int, env []string) {
	t.Helper()
	if slices.Contains(env, WithoutSubscriptions) {
		skipped += subscriptionTests
	}
	env = append(env, harness.URLVar+"="+url, fmt.Sprintf("%s=%d", testtier.SeedVar, testtier.Seed(t)))
	report := vitest.Run(t, harness.Path(t, "integration", "conformance"), args, env...)
	if report.Total != suiteSize || report.Passed != suiteSize-skipped || len(report.Failing) != skipped {
		failing := slices.DeleteFunc(report.Failing, func(line string) bool { return strings.HasPrefix(line, "skipped: ") })
		t.Fatalf("%d of %d tests passed, want %d of %d\n%s", report.Passed, report.Total, suiteSize-skipped, suiteSize, strings.Join(failing, "\n"))
	}
	t.Logf("%d of %d tests passed, and %d were left out", report.Passed, report.Total, skipped)
}
