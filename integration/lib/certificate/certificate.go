// Package certificate creates self-signed certificates for tests.
package certificate

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// validFor is longer than any test.
const validFor = 24 * time.Hour

// Write stores a key and a self-signed certificate for localhost and the given names in dir,
// replacing any that it wrote there before. It returns the file's path, and a client configuration
// that trusts the certificate.
func Write(t testing.TB, dir string, names ...string) (path string, trust *tls.Config) {
	t.Helper()
	der, private, err := sign(names)
	if err != nil {
		t.Fatal(err)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...)
	path = filepath.Join(dir, "certificate.pem")
	if err := cmp.Or(os.WriteFile(path+".new", text, 0o600), os.Rename(path+".new", path)); err != nil {
		t.Fatal(err)
	}
	trust = &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AppendCertsFromPEM(text)
	return path, trust
}

func sign(names []string) (der, private []byte, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	now := time.Now()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(now.UnixNano()),
		NotBefore:    now.Add(-validFor),
		NotAfter:     now.Add(validFor),
		DNSNames:     append([]string{"localhost"}, names...),
		Subject:      pkix.Name{CommonName: "test"}, // curl refuses a certificate without an issuer
		IPAddresses:  []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	if der, err = x509.CreateCertificate(rand.Reader, template, template, key.Public(), key); err == nil {
		private, err = x509.MarshalPKCS8PrivateKey(key)
	}
	return der, private, err
}
