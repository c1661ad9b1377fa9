package server

import (
	"crypto/x509"
	"time"

	"ursula/control/placement/place"
	"ursula/infra/credentials/certificate"
)

// urgentCertificate describes the certificate in use that needs attention first: one that is
// expiring, otherwise the one that ends first. It is zero without TLS.
func (s *Server) urgentCertificate(now time.Time) (urgent place.Certificate) {
	consider := func(use string, c *x509.Certificate) {
		if c == nil {
			return
		}
		next := place.Certificate{Use: use, Subject: c.Subject.String(), Expires: c.NotAfter.UTC(), Expiring: certificate.Expiring(c, now)}
		if urgent.Use == "" || next.Expiring && !urgent.Expiring || next.Expiring == urgent.Expiring && next.Expires.Before(urgent.Expires) {
			urgent = next
		}
	}
	consider("clients", s.clientCertificate())
	if s.cluster != nil {
		consider("cluster", s.cluster.links.FirstToExpire())
	}
	if s.edge != nil {
		consider("cluster", s.edge.links.FirstToExpire())
	}
	return urgent
}

// clientCertificate returns the first to expire of the chain that clients get, nil without TLS.
func (s *Server) clientCertificate() *x509.Certificate {
	if s.secure == nil {
		return nil
	}
	pair, err := s.secure.GetCertificate(nil)
	if err != nil {
		return nil
	}
	chain := []*x509.Certificate{pair.Leaf}
	for _, der := range pair.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			chain = append(chain, c)
		}
	}
	return certificate.FirstToExpire(chain, nil)
}
