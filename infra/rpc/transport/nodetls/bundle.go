package nodetls

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"

	"ursula/infra/credentials/certificate"
)

// bundle is the content of the files at one time.
type bundle struct {
	files       Files
	config      *tls.Config         // of both sides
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
		Roots: b.roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}
	for _, c := range chain[1:] {
		o.Intermediates.AddCert(c)
	}
	if _, err := chain[0].Verify(o); err != nil {
		return fmt.Errorf("certificate %s: %w", name(chain[0]), b.reason(err, chain))
	}
	return nil
}

// reason names the file. It leaves out the time of day, which the error of x509 has: with it
// each attempt would fail for another reason, and be logged.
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

// subject names the certificate c in an error about the certificate of.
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
