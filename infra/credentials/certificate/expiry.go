package certificate

import (
	"crypto/x509"
	"time"
)

// renewalMargin is how long before its expiry a certificate should have been replaced.
const renewalMargin = 7 * 24 * time.Hour

// Expiring reports whether c has expired or should have been renewed by now: less than a week is
// left, and less than a quarter of its lifetime. The latter spares short-lived certificates.
func Expiring(c *x509.Certificate, now time.Time) bool {
	return c.NotAfter.Sub(now) < min(renewalMargin, c.NotAfter.Sub(c.NotBefore)/4)
}

// FirstToExpire returns the certificate that expires first, among a chain and its CA. Of several
// versions of that CA, the longest-lived counts.
func FirstToExpire(chain, authorities []*x509.Certificate) *x509.Certificate {
	var first, issuer *x509.Certificate
	for _, a := range authorities {
		if chain[len(chain)-1].CheckSignatureFrom(a) == nil && (issuer == nil || a.NotAfter.After(issuer.NotAfter)) {
			issuer = a
		}
	}
	first = issuer
	for _, c := range chain {
		if first == nil || !c.NotAfter.After(first.NotAfter) {
			first = c
		}
	}
	return first
}
