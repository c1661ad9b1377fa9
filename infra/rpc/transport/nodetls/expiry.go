package nodetls

import (
	"crypto/x509"

	"ursula/infra/credentials/certificate"
)

// FirstToExpire returns the certificate in use whose end will make peers refuse this node.
func (c *Certificates) FirstToExpire() *x509.Certificate {
	b, _ := c.files.Current() // it cannot fail after Load has succeeded
	return certificate.FirstToExpire(b.chain, b.authorities)
}
