package nodetls_test

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/transporttest"
	"ursula/integration/lib/testtier"
)

// TestRefusalsSayWhy: what the side that refuses logs, and what the other side is told,
// say which file is the matter.
func TestRefusalsSayWhy(t *testing.T) {
	for name, c := range map[string]struct {
		other     func(*testing.T, *authority) transporttest.Option
		log, told []string
		dials     [2][]string // texts in the good node's dial error, and in the other's log
	}{
		"a stranger's": {
			func(t *testing.T, ca *authority) transporttest.Option {
				files := ca.issue(t, t.TempDir(), 3)
				strange(t, ca, files)
				return secured(files)
			},
			[]string{"certificate 'SERIALNUMBER=9' (serial 9): its issuer CN=cluster is not in /", "ca.pem"},
			[]string{`the peer refuses certificate "SERIALNUMBER=9" (serial 9) of /`, "node.pem"},
			[2][]string{{"its issuer CN=cluster is not in /"}, {"the peer refuses certificate 'SERIALNUMBER=9' (serial 9) of /"}},
		},
		"an expired one": {
			func(t *testing.T, ca *authority) transporttest.Option {
				files := ca.issue(t, t.TempDir(), 3)
				expired(t, ca, files)
				return secured(files)
			},
			[]string{"certificate 'SERIALNUMBER=9' (serial 9): it has expired at 20"},
			[]string{`the peer refuses certificate "SERIALNUMBER=9" (serial 9) of /`, "node.pem"},
			[2][]string{{"it has expired at 20"}, {"the peer refuses certificate 'SERIALNUMBER=9' (serial 9) of /"}},
		},
		"none": {
			func(*testing.T, *authority) transporttest.Option { return func(*transport.Options) {} },
			[]string{"the peer is not an Ursula node, or has TLS disabled"},
			[]string{"connections to this node need TLS"},
			[2][]string{{"closed the connection, perhaps because it has TLS disabled"}, {"the peer has TLS enabled"}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			ca := newAuthority(t)
			oneLog, log1 := logged()
			twoLog, log2 := logged()
			one := transporttest.OnTCP(t, "1", secured(ca.issue(t, t.TempDir(), 2)), log1)
			two := transporttest.OnTCP(t, "2", c.other(t, ca), log2)
			_, err := two.Probe(t.Context(), one.Address)
			if !errors.Is(err, transport.ErrUnreachable) || missing(err.Error(), c.told) {
				t.Errorf("is told: %v", err)
			}
			oneLog.await(t, append(c.log, "refused a connection")...)
			_, err = one.Probe(t.Context(), two.Address)
			if !errors.Is(err, transport.ErrUnreachable) || missing(err.Error(), c.dials[0]) {
				t.Errorf("dials: %v", err)
			}
			twoLog.await(t, append(c.dials[1], "refused a connection")...)
		})
	}
}

// TestAnExpiredAuthority is not said to be a stranger.
func TestAnExpiredAuthority(t *testing.T) {
	ca := newAuthorityUntil(t, time.Now().Add(-time.Minute))
	journal, log := logged()
	transporttest.OnTCP(t, "1", secured(ca.issue(t, t.TempDir(), 2)), log)
	journal.await(t, "peers refuse this node's certificate", "its issuer 'CN=cluster' (serial 1) in /", "ca.pem has expired at")
}

// TestARefusalIsToldOnce: however often a node tries, it is the same refusal.
func TestARefusalIsToldOnce(t *testing.T) {
	ca := newAuthority(t)
	files := ca.issue(t, t.TempDir(), 3)
	expired(t, ca, files)
	journal, log := logged()
	one := transporttest.OnTCP(t, "1", secured(ca.issue(t, t.TempDir(), 2)), log)
	two := transporttest.OnTCP(t, "2", secured(files))
	one.SetPeers(map[string]string{"2": two.Address})
	for range 10 { // attempts, of each class
		changed := one.Changed()
		transporttest.Within(t, changed)
	}
	if lines := journal.lines("no connection to a peer", "it has expired at"); len(lines) == 0 || len(lines) > 3 {
		t.Errorf("told %d times of three classes:\n%s", len(lines), strings.Join(lines, ""))
	}
}

// TestFilesThatVanish are what was read before.
func TestFilesThatVanish(t *testing.T) {
	testtier.Slow(t)
	ca := newAuthority(t)
	files := ca.issue(t, t.TempDir(), 2)
	journal, log := logged()
	transporttest.OnTCP(t, "1", secured(files), log)
	if err := os.Remove(files.Key); err != nil {
		t.Fatal(err)
	}
	journal.await(t, "going on with those read before", "node.key")
}
