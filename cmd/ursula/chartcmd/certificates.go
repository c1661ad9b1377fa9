package chartcmd

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"time"

	"ursula/infra/rpc/transport/nodetls"
)

// lifetimeYears outlasts the cluster, because nothing renews these certificates.
const lifetimeYears = 100

// newCertificates returns the PEM files of a new CA, of the nodes and of the edges, by name. The
// CA's key is dropped, so nobody can issue further certificates.
func newCertificates(now time.Time) (map[string][]byte, error) {
	template := func(subject pkix.Name) *x509.Certificate {
		return &x509.Certificate{
			Subject:   subject,
			NotBefore: now.AddDate(0, 0, -1), // the hosts' clocks may differ
			NotAfter:  now.AddDate(lifetimeYears, 0, 0),
			KeyUsage:  x509.KeyUsageDigitalSignature,
		}
	}
	ca := template(pkix.Name{CommonName: "ursula-cluster"})
	ca.IsCA, ca.BasicConstraintsValid, ca.KeyUsage = true, true, x509.KeyUsageCertSign
	caKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey)
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{"ca.crt": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})}
	for owner, units := range map[string][]string{"node": nil, "edge": {nodetls.EdgeUnit}} {
		own := template(pkix.Name{CommonName: owner, OrganizationalUnit: units})
		if files[owner+".crt"], files[owner+".key"], err = issue(own, ca, caKey); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// issue returns a certificate and its new key, in PEM.
func issue(template, ca *x509.Certificate, caKey *ecdsa.PrivateKey) (certificate, key []byte, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	if certificate, err = x509.CreateCertificate(rand.Reader, template, ca, private.Public(), caKey); err != nil {
		return nil, nil, err
	}
	if key, err = x509.MarshalPKCS8PrivateKey(private); err != nil {
		return nil, nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), nil
}
