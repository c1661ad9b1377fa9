package nodetls_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"log/slog"
	"testing"
	"time"

	"ursula/core/base/rpc"

	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/nodetls"
	"ursula/infra/rpc/transport/transporttest"
)

// TestServicesForEdgesNeedTheirCertificate opens a service for edges with an edge's id, and the
// certificate of an edge or of a node.
func TestServicesForEdgesNeedTheirCertificate(t *testing.T) {
	ca := newAuthority(t)
	node := transporttest.OnTCP(t, "1", secured(ca.issue(t, t.TempDir(), 2)), func(o *transport.Options) {
		o.Edges = transport.EdgeRights{Services: []rpc.Service{"events"}}
	})
	defer node.Service("events").Close()
	for serial, role := range []pkix.Name{{OrganizationalUnit: []string{nodetls.EdgeUnit}}, {}} {
		files := ca.certify(t, t.TempDir(), int64(serial+3), &x509.Certificate{Subject: role, NotAfter: time.Now().Add(time.Hour)})
		edge, err := transport.New(transport.Options{
			Identity: func() transport.PeerIdentity { return transport.PeerIdentity{Node: transport.EdgeID("e")} },
			Admit:    func(transport.PeerIdentity, transport.Class) error { return nil },
			TLS:      files, Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		defer edge.Close()
		edge.SetPeers(map[string]string{node.ID: node.Address})
		stream, err := edge.Open(t.Context(), node.ID, "events")
		switch isEdge := role.OrganizationalUnit != nil; {
		case isEdge && err != nil:
			t.Errorf("with an edge's certificate: %v", err)
		case isEdge:
			stream.Close()
		case !errors.Is(err, transport.ErrRefused):
			t.Errorf("with a node's certificate: %v", err)
		}
	}
}
