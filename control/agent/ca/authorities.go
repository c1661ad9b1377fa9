// Package ca is the certificate authority (CA) of a cluster. It issues the nodes' certificates and
// rotates the authority that signs them.
//
// An authority is a CA certificate with its key. All nodes share one list of authorities. It is
// kept in a Secret, such as an entry in AWS Secrets Manager.
//
// Nodes trust a new authority long before it starts signing, and still trust an old one long after
// it has stopped. So every node always accepts the certificates of all others. Which authority
// signs depends only on the authorities' certificates and the current time.
//
// The package does not know where the secret is kept.
package ca

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"
)

const day = 24 * time.Hour

const (
	authorityLifetime = 730 * day // validity of an authority's certificate
	rotateAfter       = 365 * day // age of the newest authority at which its successor is created
	// signsAfter is the age at which an authority starts signing; every node trusts it by then.
	signsAfter = 30 * day
	// certificateLifetime is the validity of node and edge certificates, which are renewed halfway.
	certificateLifetime = 30 * day
	skew                = time.Hour // tolerated clock skew
)

// Authority is a CA certificate and its private key, both in PEM.
type Authority struct {
	Certificate string `json:"certificate"`
	Key         string `json:"key"`
}

// Authorities lists a cluster's authorities, oldest first.
type Authorities []Authority

var errNone = errors.New("there is no authority that is valid now")

// Renew drops expired authorities, and adds a new one if rotation is due. It returns the resulting
// list and whether it has changed.
func (a Authorities) Renew(now time.Time) (next Authorities, changed bool, err error) {
	newest := time.Time{}
	for _, authority := range a {
		c, err := authority.parse()
		if err != nil {
			return nil, false, err
		}
		if now.Before(c.NotAfter) {
			next, newest = append(next, authority), c.NotBefore
		}
	}
	if now.Sub(newest) < rotateAfter {
		return next, len(next) != len(a), nil
	}
	fresh, err := newAuthority(now)
	return append(next, fresh), true, err
}

// Trusted returns the certificates of all authorities, as PEM.
func (a Authorities) Trusted() []byte {
	var all bytes.Buffer
	for _, authority := range a {
		all.WriteString(authority.Certificate)
	}
	return all.Bytes()
}

// Issue creates a key and a certificate for a node or for the edge servers (see Edges), both in
// PEM.
func (a Authorities) Issue(subject pkix.Name, now time.Time) (certificate, key []byte, err error) {
	signer, authority, err := a.signer(now)
	if err != nil {
		return nil, nil, err
	}
	private, key, err := newKey()
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		Subject:   subject,
		NotBefore: now.Add(-skew), NotAfter: now.Add(certificateLifetime),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	certificate, err = sign(template, authority, &private.PublicKey, signer)
	return certificate, key, err
}

// Due reports whether the certificate of a node or of the edges should be replaced. The result is
// true if half of the certificate's lifetime has passed, or if the certificate cannot be parsed.
func Due(certificate []byte, now time.Time) bool {
	c, err := parse(certificate)
	return err != nil || now.After(c.NotAfter.Add(-certificateLifetime/2))
}

// signed reports whether one of the authorities has signed a certificate.
func (a Authorities) signed(c *x509.Certificate) bool {
	return slices.ContainsFunc(a, func(authority Authority) bool {
		issuer, err := authority.parse()
		return err == nil && c.CheckSignatureFrom(issuer) == nil
	})
}

// signer returns the key and certificate of the authority that signs new certificates. That is the
// newest authority whose age is at least signsAfter, because every node trusts it by then. If all
// authorities are younger, it is the oldest one.
func (a Authorities) signer(now time.Time) (key *ecdsa.PrivateKey, certificate *x509.Certificate, err error) {
	var chosen Authority
	for _, authority := range a {
		c, err := authority.parse()
		if err != nil {
			return nil, nil, err
		}
		if certificate == nil || now.Sub(c.NotBefore) >= signsAfter {
			chosen, certificate = authority, c
		}
	}
	if certificate == nil || now.After(certificate.NotAfter) {
		return nil, nil, errNone
	}
	block, _ := pem.Decode([]byte(chosen.Key))
	if block == nil {
		return nil, nil, errors.New("the key of the authority is no PEM")
	}
	key, err = x509.ParseECPrivateKey(block.Bytes)
	return key, certificate, err
}

func (a Authority) parse() (*x509.Certificate, error) { return parse([]byte(a.Certificate)) }

func parse(text []byte) (*x509.Certificate, error) {
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, errors.New("the certificate is no PEM")
	}
	return x509.ParseCertificate(block.Bytes)
}

func newAuthority(now time.Time) (Authority, error) {
	private, key, err := newKey()
	if err != nil {
		return Authority{}, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "ursula nodes, " + now.UTC().Format(time.DateOnly)},
		NotBefore: now.Add(-skew), NotAfter: now.Add(authorityLifetime),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	certificate, err := sign(template, template, &private.PublicKey, private)
	return Authority{string(certificate), string(key)}, err
}

func newKey() (*ecdsa.PrivateKey, []byte, error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalECPrivateKey(private)
	return private, pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), err
}

func sign(template, by *x509.Certificate, public *ecdsa.PublicKey, key *ecdsa.PrivateKey) ([]byte, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, err
	}
	template.SerialNumber = serial
	der, err := x509.CreateCertificate(rand.Reader, template, by, public, key)
	if err != nil {
		return nil, fmt.Errorf("sign a certificate: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), nil
}
