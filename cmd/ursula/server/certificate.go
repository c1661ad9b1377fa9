package server

import (
	"context"
	"crypto/tls"
	"fmt"

	"ursula/infra/credentials/certificate"
	"ursula/infra/credentials/reload"
)

// openCertificate returns the TLS side of the port for clients, nil without one. It reads
// the files again when they change, until ctx ends.
func (s *Server) openCertificate(ctx context.Context) (*tls.Config, error) {
	pair := s.config.TLS
	if !pair.Enabled() {
		return nil, nil
	}
	files, err := reload.Open(reload.Options[*tls.Certificate]{
		Kind: "certificate for clients", Paths: []string{pair.Cert, pair.Key},
		Load: func() (*tls.Certificate, error) {
			read, _, err := certificate.Pair(pair.Cert, pair.Key)
			return &read, err
		},
		Check: checkTime, Side: "clients refuse this server's certificate",
		Name: func(c *tls.Certificate) []any {
			return []any{"names", c.Leaf.DNSNames, "until", c.Leaf.NotAfter.UTC()}
		},
		Log: s.log,
	})
	if err != nil {
		return nil, fmt.Errorf("read the certificate for clients: %w", err)
	}
	go files.Watch(ctx)
	return &tls.Config{
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return files.Current() },
	}, nil
}

func checkTime(c *tls.Certificate) error {
	if certificate.IsCurrent(c.Leaf) {
		return nil
	}
	return fmt.Errorf("%q %s", c.Leaf.Subject, certificate.Validity(c.Leaf))
}
