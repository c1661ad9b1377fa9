package transport

import "crypto/x509"

// FirstToExpire returns the certificate whose end will make peers refuse this node, nil without TLS.
func (t *Transport) FirstToExpire() *x509.Certificate {
	if t.certificates == nil {
		return nil
	}
	return t.certificates.FirstToExpire()
}
