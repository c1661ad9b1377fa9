package ca

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"slices"
	"strconv"
	"testing"
	"time"

	"ursula/core/objstore"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

// memory is a secret.
type memory struct {
	value  []byte
	writes int
}

func (m *memory) Read(context.Context) ([]byte, objstore.Version, error) {
	if m.writes == 0 {
		return nil, "", objstore.ErrNotFound
	}
	return m.value, objstore.Version(strconv.Itoa(m.writes)), nil
}

func (m *memory) Write(_ context.Context, old objstore.Version, value []byte) error {
	if _, current, _ := m.Read(context.Background()); old != current {
		return objstore.ErrConflict
	}
	m.value, m.writes = slices.Clone(value), m.writes+1
	return nil
}

// TestNodesAndEdgesAlwaysTrustEachOther lets five years pass. The edges have what is in their
// secret.
func TestNodesAndEdgesAlwaysTrustEachOther(t *testing.T) {
	begin := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	var shared Authorities
	authorities, secret := &memory{}, &memory{}
	n, rounds := &node{name: "a"}, 0
	for now := begin; now.Before(begin.AddDate(5, 0, 0)); now = now.Add(7 * day) {
		n.refresh(t, &shared, now)
		text, err := json.Marshal(shared)
		if err != nil {
			t.Fatal(err)
		}
		authorities.value, authorities.writes = text, 1
		if err := (Edges{Authorities: authorities, Secret: secret, Unit: "edges"}).Refresh(t.Context(), now); err != nil {
			t.Fatal(err)
		}
		edge := &node{trusted: secret.value, certificate: secret.value}
		if c, err := parse(edge.certificate); err != nil || !slices.Equal(c.Subject.OrganizationalUnit, []string{"edges"}) {
			t.Fatalf("nodes do not know edges by %+v (%v)", c, err)
		}
		if err := n.accepts(edge, now); err != nil {
			t.Fatalf("%v: the node refuses edges: %v", now, err)
		}
		if err := edge.accepts(n, now); err != nil {
			t.Fatalf("%v: edges refuse the node: %v", now, err)
		}
		rounds++
	}
	if secret.writes < 5 || secret.writes > rounds*2/3 {
		t.Errorf("in %d weeks the certificate was written %d times", rounds, secret.writes)
	}
}

func TestTheSecretOfEdgesIsRepaired(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	now := time.Now()
	older, err := newAuthority(now.Add(-day))
	must(err)
	newer, err := newAuthority(now)
	must(err)
	secret := new(memory)
	refresh := func(when string, all ...Authority) {
		value, err := json.Marshal(all)
		must(err)
		must(Edges{Authorities: &memory{value, 1}, Secret: secret}.Refresh(t.Context(), now))
		pair, err := tls.X509KeyPair(secret.value, secret.value)
		if err != nil || !Authorities(all).signed(pair.Leaf) || len(pair.Certificate) != 1+len(all) {
			t.Errorf("%s, edges cannot connect, or trust other authorities (%v)", when, err)
		}
	}
	refresh("at first", older, newer)
	refresh("after their issuer was removed", newer)
	secret.value = bytes.ReplaceAll(secret.value, []byte("PRIVATE KEY"), []byte("DAMAGED"))
	refresh("after their key was damaged", newer)
}
