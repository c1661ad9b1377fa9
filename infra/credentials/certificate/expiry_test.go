package certificate

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"testing"
	"time"
)

const oneDay = 24 * time.Hour

func TestExpiring(t *testing.T) {
	now := time.Now()
	for _, row := range []struct {
		life, left time.Duration
		want       bool
	}{
		{90 * oneDay, 8 * oneDay, false}, {90 * oneDay, 6 * oneDay, true}, {90 * oneDay, -time.Second, true},
		{oneDay, 8 * time.Hour, false}, {oneDay, 5 * time.Hour, true},
	} {
		c := &x509.Certificate{NotBefore: now.Add(row.left - row.life), NotAfter: now.Add(row.left)}
		if Expiring(c, now) != row.want {
			t.Errorf("%+v", row)
		}
	}
}

// signed returns a certificate for key that ends after some days.
func signed(t *testing.T, key, signer ed25519.PrivateKey, days time.Duration) *x509.Certificate {
	t.Helper()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "test"}, NotAfter: time.Now().Add(days * oneDay), IsCA: true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), signer)
	if err != nil {
		t.Fatal(err)
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestFirstToExpire(t *testing.T) {
	var keys [3]ed25519.PrivateKey
	for i := range keys {
		_, keys[i], _ = ed25519.GenerateKey(nil)
	}
	leaf, retired := signed(t, keys[0], keys[1], 30), signed(t, keys[2], keys[2], 1)
	issuer, renewed := signed(t, keys[1], keys[1], 5), signed(t, keys[1], keys[1], 500)
	for name, row := range map[string]struct {
		authorities []*x509.Certificate
		want        *x509.Certificate
	}{
		"no authorities":     {nil, leaf},
		"another authority":  {[]*x509.Certificate{retired}, leaf},
		"its issuer":         {[]*x509.Certificate{retired, issuer}, issuer},
		"its renewed issuer": {[]*x509.Certificate{issuer, renewed}, leaf},
	} {
		if got := FirstToExpire([]*x509.Certificate{leaf}, row.authorities); got != row.want {
			t.Errorf("%s: got the one that ends at %v", name, got.NotAfter)
		}
	}
}
