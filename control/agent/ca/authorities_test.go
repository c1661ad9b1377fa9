package ca

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"testing"
	"time"
)

// node is what the machine of a node has, since it looked last.
type node struct {
	name                 string
	trusted, certificate []byte
	looks                time.Duration // time between polls
	next                 time.Time
}

// refresh does what an agent does, by the authorities that all share.
func (n *node) refresh(t *testing.T, shared *Authorities, now time.Time) {
	t.Helper()
	next, changed, err := shared.Renew(now)
	if err != nil {
		t.Fatal(err)
	}
	if changed {
		*shared = next
	}
	n.trusted = next.Trusted()
	if Due(n.certificate, now) {
		if n.certificate, _, err = next.Issue(pkix.Name{CommonName: n.name}, now); err != nil {
			t.Fatal(err)
		}
	}
	n.next = now.Add(n.looks)
}

func (n *node) accepts(other *node, now time.Time) error {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(n.trusted)
	c, err := parse(other.certificate)
	if err == nil {
		_, err = c.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	}
	return err
}

// TestNodesAlwaysTrustEachOther lets five years pass for nodes of which some look once an hour,
// and one only every other week.
func TestNodesAlwaysTrustEachOther(t *testing.T) {
	begin := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	var shared Authorities
	nodes := []*node{{name: "a", looks: 7 * day}, {name: "b", looks: 11 * day}, {name: "c", looks: 14 * day}}
	signers := map[string]bool{}
	for now := begin; now.Before(begin.AddDate(5, 0, 0)); now = now.Add(5 * day) {
		for _, n := range nodes {
			if !now.Before(n.next) {
				n.refresh(t, &shared, now)
			}
		}
		for _, n := range nodes {
			for _, other := range nodes {
				if err := n.accepts(other, now); err != nil {
					t.Fatalf("%v: node %s refuses node %s: %v", now, n.name, other.name, err)
				}
			}
			c, _ := parse(n.certificate)
			signers[c.Issuer.CommonName] = true
		}
		if len(shared) > 3 {
			t.Fatalf("%v: there are %d authorities", now, len(shared))
		}
	}
	if len(signers) < 4 {
		t.Errorf("in five years %d authorities have signed", len(signers))
	}
}

func TestADamagedSecretIsNotReplaced(t *testing.T) {
	if _, _, err := (Authorities{{Certificate: "?"}}).Renew(time.Now()); err == nil {
		t.Error("a secret that cannot be read was renewed")
	}
}
