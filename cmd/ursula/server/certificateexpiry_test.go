package server

import (
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/infra/otel"
	"ursula/integration/lib/certificate"
)

// TestCertificateExpiryIsReported uses a certificate that is valid for one more day of two.
func TestCertificateExpiryIsReported(t *testing.T) {
	t.Parallel()
	if got := run(t, plain(t))[0].monitor.Metrics(); got.CertificateRemaining != otel.Absent || got.Problems != 0 {
		t.Errorf("without TLS: %+v", got)
	}
	file, _ := certificate.Write(t, t.TempDir())
	forClients := plain(t)
	forClients.TLS.Cert, forClients.TLS.Key = file, file
	forPeers := trio(t, func() config.Config {
		k := plain(t)
		k.Cluster.TLS.Cert, k.Cluster.TLS.Key, k.Cluster.TLS.CA = file, file, file
		return k
	})
	for use, configs := range map[string][]config.Config{"clients": {forClients}, "cluster": forPeers} {
		s := run(t, configs...)[0]
		if got := s.monitor.Metrics(); got.CertificateRemaining <= 0 || got.CertificateRemaining > 24*60*60 || got.Problems != 0 {
			t.Errorf("%s: %+v", use, got)
		}
		if c := s.urgentCertificate(time.Now().Add(20 * time.Hour)); !c.Expiring || c.Use != use {
			t.Errorf("%s, four hours before its end: %+v", use, c)
		}
	}
}
