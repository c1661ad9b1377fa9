// Package nodetls secures the connections between nodes by mutual TLS. Any node whose
// certificate the cluster's CA has signed may be a peer.
//
// It reloads the certificate, key and CA files when they change. New files are used only together,
// and only if they are complete and the CA accepts the certificate. Otherwise it keeps the old ones
// and logs the reason.
package nodetls

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"syscall"

	"ursula/infra/credentials/certificate"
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

// Load reads the files. It accepts even a certificate that peers will refuse, because this node may
// have no peers.
func Load(files Files, logger *slog.Logger) (*Certificates, error) {
	read, err := reload.Open(reload.Options[*bundle]{
		Kind: "TLS files", Paths: []string{files.Cert, files.Key, files.CA}, Load: files.load,
		Check: (*bundle).check, CheckMessage: "peers refuse this node's certificate",
		Name: func(b *bundle) []any { return []any{"certificate", name(b.own()), "until", b.own().NotAfter.UTC()} },
		Log:  logger,
	})
	if err != nil {
		return nil, fmt.Errorf("transport: read TLS files: %w", err)
	}
	return &Certificates{read}, nil
}

// Watch polls the files until ctx ends.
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

// Unusable reports whether the last poll rejected the files. It does not block.
func (c *Certificates) Unusable() bool { return c.files.Unusable() }

// Check returns why a running node would not take the files, or nil.
func (f Files) Check() error {
	b, err := f.load()
	if err != nil {
		return err
	}
	return b.check()
}

// load returns an error that names the file if one is not complete.
func (f Files) load() (*bundle, error) {
	pair, chain, err := certificate.Pair(f.Cert, f.Key)
	if err != nil {
		return nil, err
	}
	authorities, err := certificate.List(f.CA)
	if err != nil {
		return nil, err
	}
	return newBundle(f, pair, chain, authorities), nil
}

// bundle is the content of the files at one time.
type bundle struct {
	files       Files
	config      *tls.Config         // configuration for both client and server
	chain       []*x509.Certificate // this node's certificate first
	authorities []*x509.Certificate
	roots       *x509.CertPool // the authorities
}

// newBundle makes both sides ask for a certificate and verify it against the CA. They do not
// compare names: a node is known by its id, which the handshake above TLS has, and its address
// may change.
func newBundle(files Files, pair tls.Certificate, chain, authorities []*x509.Certificate) *bundle {
	b := &bundle{files: files, chain: chain, authorities: authorities, roots: x509.NewCertPool()}
	for _, a := range authorities {
		b.roots.AddCert(a)
	}
	b.config = &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{pair},
		ClientAuth:             tls.RequireAnyClientCert,
		InsecureSkipVerify:     true, // VerifyConnection verifies all but the name
		SessionTicketsDisabled: true,
		VerifyConnection:       func(s tls.ConnectionState) error { return b.verify(s.PeerCertificates) },
	}
	return b
}

func (b *bundle) own() *x509.Certificate { return b.chain[0] }

// check returns why peers with the same CA will refuse this node.
func (b *bundle) check() error {
	if err := b.verify(b.chain); err != nil {
		return fmt.Errorf("%s: %w", b.files.Cert, err)
	}
	return nil
}

var errNoPeerCertificate = errors.New("peer has no certificate")

func (b *bundle) verify(chain []*x509.Certificate) error {
	if len(chain) == 0 {
		return errNoPeerCertificate
	}
	o := x509.VerifyOptions{
		Roots:         b.roots,
		Intermediates: x509.NewCertPool(),
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}
	for _, c := range chain[1:] {
		o.Intermediates.AddCert(c)
	}
	if _, err := chain[0].Verify(o); err != nil {
		return fmt.Errorf("certificate %s: %w", name(chain[0]), b.reason(err, chain))
	}
	return nil
}

// reason rewrites a verification error to name the file and omit the current time, which would
// defeat the deduplication of log messages.
func (b *bundle) reason(err error, chain []*x509.Certificate) error {
	var invalid x509.CertificateInvalidError
	var unsigned x509.UnknownAuthorityError
	switch {
	case errors.As(err, &unsigned):
		return fmt.Errorf("its issuer %s is not in %s", chain[len(chain)-1].Issuer, b.files.CA)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Errorf("%s %s", b.subject(invalid.Cert, chain[0]), certificate.Validity(invalid.Cert))
	}
	return err
}

// subject describes c in an error about the leaf certificate, which is the second argument.
func (b *bundle) subject(c, of *x509.Certificate) string {
	switch {
	case c == of:
		return "it"
	case slices.ContainsFunc(b.authorities, c.Equal):
		return fmt.Sprintf("its issuer %s in %s", name(c), b.files.CA)
	}
	return "its issuer " + name(c)
}

// name is a certificate's name in logs.
func name(c *x509.Certificate) string {
	return fmt.Sprintf("%q (serial %x)", c.Subject, c.SerialNumber)
}

func (b *bundle) secure(ctx context.Context, conn *tls.Conn) (net.Conn, error) {
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("TLS: %w", b.explain(err))
	}
	return conn, nil
}

// FirstToExpire returns the certificate in use whose expiry will make peers refuse this node.
func (c *Certificates) FirstToExpire() *x509.Certificate {
	b, _ := c.files.Current() // it cannot fail after Load has succeeded
	return certificate.FirstToExpire(b.chain, b.authorities)
}

// EdgeUnit is the organizational unit in the subject of a certificate that makes it an edge's.
const EdgeUnit = "ursula-edge"

// IsEdge reports whether the certificate at the other end of a secured connection is an edge's.
func IsEdge(conn net.Conn) bool {
	secured, ok := conn.(*tls.Conn)
	if !ok {
		return false
	}
	chain := secured.ConnectionState().PeerCertificates
	return len(chain) > 0 && slices.Contains(chain[0].Subject.OrganizationalUnit, EdgeUnit)
}

// explain adds to the error of a handshake what an operator can check.
func (b *bundle) explain(err error) error {
	var noTLS tls.RecordHeaderError
	switch {
	case errors.As(err, &noTLS):
		return fmt.Errorf("the peer is not an Ursula node, or has TLS disabled: %w", err)
	case errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET):
		return fmt.Errorf("the peer closed the connection, perhaps because it has TLS disabled: %w", err)
	}
	return b.explainRefusal(err)
}

// explainRefusal names this node's certificate if the peer refuses it.
func (b *bundle) explainRefusal(err error) error {
	var remote *net.OpError
	if !errors.As(err, &remote) || remote.Op != "remote error" || !strings.Contains(remote.Error(), "certificate") {
		return err
	}
	return fmt.Errorf("the peer refuses certificate %s of %s, its log says why: %w", name(b.own()), b.files.Cert, remote)
}
