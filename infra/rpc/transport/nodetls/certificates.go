// Package nodetls secures the connections between nodes by mutual TLS. Any node whose
// certificate the cluster's CA has signed may be a peer.
//
// It reads the certificate, the key and the CA from files, and reads them again when they
// change. New files are taken only together, complete, and if the CA accepts the certificate.
// Until then it goes on with the old ones, and logs why.
package nodetls

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"

	"ursula/infra/credentials/reload"
)

// Files are paths of PEM files.
type Files struct {
	Cert string // this node's certificate, followed by intermediate ones
	Key  string
	CA   string // the certificates that sign nodes
}

// Certificates hold the last good content of the files. Connections keep the certificates that
// they began with.
type Certificates struct{ files *reload.Files[*bundle] }

// Load reads the files. It also takes a certificate that peers will refuse, because this node
// may be the only one.
func Load(files Files, logger *slog.Logger) (*Certificates, error) {
	read, err := reload.Open(reload.Options[*bundle]{
		Kind: "TLS files", Paths: []string{files.Cert, files.Key, files.CA}, Load: files.load,
		Check: (*bundle).check, Side: "peers refuse this node's certificate",
		Name: func(b *bundle) []any { return []any{"certificate", name(b.own()), "until", b.own().NotAfter.UTC()} },
		Log:  logger,
	})
	if err != nil {
		return nil, fmt.Errorf("transport: read TLS files: %w", err)
	}
	return &Certificates{read}, nil
}

// Watch looks at the files until ctx ends.
func (c *Certificates) Watch(ctx context.Context) { c.files.Watch(ctx) }

// Client secures a connection that this node dialed. A peer that refuses the certificate says so
// only after the handshake: explain adds the reason to the error of the first read.
func (c *Certificates) Client(ctx context.Context, raw net.Conn) (secured net.Conn, explain func(error) error, err error) {
	b, err := c.files.Current()
	if err != nil {
		return nil, nil, err
	}
	secured, err = b.secure(ctx, tls.Client(raw, b.config))
	return secured, b.explainRefusal, err
}

// Server secures a connection that this node accepted.
func (c *Certificates) Server(ctx context.Context, raw net.Conn) (net.Conn, error) {
	b, err := c.files.Current()
	if err != nil {
		return nil, err
	}
	return b.secure(ctx, tls.Server(raw, b.config))
}
