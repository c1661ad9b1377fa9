package certificate

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"ursula/core/base/textfile/textfiletest"
)

func TestPEMInEveryEncoding(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	public, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	keys := textfiletest.Variants(string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})))
	path := filepath.Join(t.TempDir(), "all.pem")
	for name, cert := range textfiletest.Variants(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: public}))) {
		if err := os.WriteFile(path, slices.Concat(cert, cert, keys[name]), 0o600); err != nil {
			t.Fatal(err)
		}
		if pair, chain, err := Pair(path, path); err != nil || len(chain) != 2 || !key.Equal(pair.PrivateKey) {
			t.Errorf("%s: %d certificates, %v", name, len(chain), err)
		}
	}
}
