package contract

import (
	"crypto/tls"
	"os"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/certificate"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

const _ = testtier.Processes | testtier.StartFirst

func TestMain(m *testing.M) {
	if slices.Contains(os.Args, goDriverArgument) {
		runGoDriver()
		return
	}
	harness.Main(m)
}

// TestAnswers checks which responses end a call, and which are retried.
func TestAnswers(t *testing.T) {
	answers := readTable(t).Answers
	forEachClient(t, func(t *testing.T, r *rig) {
		for _, a := range answers {
			for _, call := range []string{"create", "append", "read"} {
				if r.client.has(call) {
					r.run(t, a.scenario(r.client.name, call), call)
				}
			}
		}
	})
}

// TestScenarios checks the rules under faults of connections, and with mistakes of applications.
func TestScenarios(t *testing.T) {
	testtier.In(t, testtier.Clients)
	scenarios := readTable(t).Scenarios
	forEachClient(t, func(t *testing.T, r *rig) {
		for _, s := range scenarios {
			for _, call := range s.Calls {
				if r.client.has(call) && s.Except[r.client.name] == "" {
					r.run(t, s, call)
				}
			}
		}
	})
}

// TestTheTableNamesRealCalls keeps a misspelled name from leaving a case out.
func TestTheTableNamesRealCalls(t *testing.T) {
	for _, s := range readTable(t).Scenarios {
		for name := range s.Except {
			if !slices.ContainsFunc(clients(), func(c client) bool { return c.name == name }) {
				t.Errorf("%q excepts the unknown client %q", s.Name, name)
			}
		}
		for _, call := range s.Calls {
			if !slices.ContainsFunc(clients(), func(c client) bool { return c.has(call) && s.Except[c.name] == "" }) {
				t.Errorf("no client runs the call %q of %q", call, s.Name)
			}
		}
	}
}

func (c client) has(call string) bool { return slices.Contains(strings.Fields(c.calls), call) }

func forEachClient(t *testing.T, test func(*testing.T, *rig)) {
	t.Parallel()
	for _, c := range clients() {
		t.Run(c.name, func(t *testing.T) {
			harness.Parallel(t)
			r := &rig{client: c, certificates: map[string]*tls.Certificate{}, owner: t}
			// A long-poll that ends would free a connection for a starved append.
			r.server = harness.Start(t, harness.Config{Args: []string{"--long-poll-timeout", "10m", "--sse-rotate", "10m"}})
			for _, kind := range []string{"untrusted", "https"} { // clients trust the last
				path, _ := certificate.Write(t, t.TempDir())
				pair, err := tls.LoadX509KeyPair(path, path)
				if err != nil {
					t.Fatal(err)
				}
				r.certificates[kind] = &pair
				r.trust = []string{"SSL_CERT_FILE=" + path, "NODE_EXTRA_CA_CERTS=" + path}
			}
			test(t, r)
		})
	}
}
