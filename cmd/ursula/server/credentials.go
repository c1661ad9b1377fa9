package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"ursula/cmd/ursula/accesspolicy"
	"ursula/cmd/ursula/config"
	"ursula/control/placement"
	"ursula/infra/credentials/certificate"
	"ursula/infra/credentials/reload"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/nodetls"
)

// openAccess creates the access policy of both ports.
func (s *Server) openAccess() (*accesspolicy.Policy, error) {
	p, err := accesspolicy.Open(accesspolicy.Options{
		Access:      s.config.Access,
		AdminSecret: s.adminSecret,
		IsPublic:    s.isPublic,
		Now:         s.now,
		Log:         s.log,
	})
	if err == nil && p.Guard != nil {
		s.access, s.issuer = p.Guard, p.Issuer()
	}
	return p, err
}

// now is the server's wall clock. Certificates, requests to the object store and the log use the
// system's.
func (s *Server) now() time.Time { return s.env.Now().Add(s.config.ClockOffset) }

// isPublic reports whether reading the streams of a bucket takes no credential, as its settings
// say.
func (s *Server) isPublic(bucket string) bool {
	return s.opened.Load() && s.node.BucketPolicy().IsPublic(bucket) && !s.role.mayBeStale(s.node.BucketPolicy())
}

// wasPublic reports whether a bucket is public by settings that the server no longer trusts.
func (s *Server) wasPublic(bucket string) bool {
	return s.node.BucketPolicy().IsPublic(bucket) && s.role.mayBeStale(s.node.BucketPolicy())
}

// adminSecret returns the secret with which operators change the cluster, or "" while there is
// none.
func (s *Server) adminSecret() string {
	if !s.opened.Load() {
		return ""
	}
	return s.role.currentSecret()
}

// degraded implements ports.State.Degraded. An identity provider's outage must not take all servers
// out of service: file tokens, signed URLs and public streams work without its keys.
func (s *Server) degraded() error {
	if s.issuer == nil {
		return nil
	}
	return s.issuer.Problem()
}

// certificateSource is a set of TLS files that the server reloads, and whose health it reports.
type certificateSource struct {
	use, settings string
	firstToExpire func() *x509.Certificate // may return nil
	unusable      func() bool
}

// monitorLinks includes the TLS files of the connections to nodes in the server's health. Call it
// before startMonitor.
func (s *Server) monitorLinks(links *transport.Transport) {
	s.certificates = append(s.certificates, certificateSource{"cluster", "cluster-cert, cluster-key or cluster-ca", links.FirstToExpire, links.TLSFilesUnusable})
}

// openCertificate returns the public port's TLS configuration, or nil without TLS. It reloads
// changed files until ctx is canceled.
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
		Check: certificate.CheckTime, CheckMessage: "clients refuse this server's certificate",
		Name: func(c *tls.Certificate) []any {
			return []any{"names", c.Leaf.DNSNames, "until", c.Leaf.NotAfter.UTC()}
		},
		Log: s.log,
	})
	if err != nil {
		return nil, fmt.Errorf("read the certificate for clients: %w", err)
	}
	firstToExpire := func() *x509.Certificate { return clientCertificate(files) }
	s.certificates = append(s.certificates, certificateSource{"clients", "tls-cert or tls-key", firstToExpire, files.Unusable})
	go files.Watch(ctx)
	return &tls.Config{
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return files.Current() },
	}, nil
}

func tlsFiles(t config.TLSFiles) *nodetls.Files {
	if t == (config.TLSFiles{}) {
		return nil
	}
	return &nodetls.Files{Cert: t.Cert, Key: t.Key, CA: t.CA}
}

// urgentCertificate describes the certificate in use that needs attention first: one that is
// expiring, otherwise the one that expires first. It is zero without TLS.
func (s *Server) urgentCertificate(now time.Time) (urgent placement.Certificate) {
	for _, source := range s.certificates {
		c := source.firstToExpire()
		if c == nil {
			continue
		}
		next := placement.Certificate{Use: source.use, Subject: c.Subject.String(), Expires: c.NotAfter.UTC(), Expiring: certificate.Expiring(c, now)}
		if urgent.Use == "" || next.Expiring && !urgent.Expiring || next.Expiring == urgent.Expiring && next.Expires.Before(urgent.Expires) {
			urgent = next
		}
	}
	return urgent
}

// clientCertificate returns the first to expire of the chain that clients get.
func clientCertificate(files *reload.Files[*tls.Certificate]) *x509.Certificate {
	pair, err := files.Current()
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

// unusableFiles names the settings and remote originals whose content would keep this server, or
// its replacement, from starting and serving. The reasons are only in the log, because a parser's
// error may quote a secret.
func (s *Server) unusableFiles() []string {
	names := s.policy.Unusable()
	for _, source := range s.certificates {
		if source.unusable() {
			names = append(names, source.settings)
		}
	}
	if s.env.UnusableOriginals != nil {
		names = append(names, s.env.UnusableOriginals()...)
	}
	slices.Sort(names)
	return names
}
