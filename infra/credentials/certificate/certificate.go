// Package certificate reads certificates and keys from PEM files, and refuses files that are
// not complete.
package certificate

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"time"

	"ursula/core/base/textfile"
)

var (
	errNone      = errors.New("it contains no certificate")
	errTruncated = errors.New("it contains a damaged or truncated block")
)

// Pair reads a certificate with its intermediate ones, and its key. The pair's Leaf is set.
func Pair(cert, key string) (pair tls.Certificate, chain []*x509.Certificate, err error) {
	chain, text, err := read(cert)
	if err != nil {
		return pair, nil, err
	}
	private, err := textfile.Read(key)
	if err != nil {
		return pair, nil, err
	}
	if err := checkKeySize(private); err != nil {
		return pair, nil, fmt.Errorf("%s: %w", key, err)
	}
	if pair, err = tls.X509KeyPair(text, private); err != nil {
		return pair, nil, fmt.Errorf("%s as the key of %s: %w", key, cert, err)
	}
	pair.Leaf = chain[0]
	return pair, chain, nil
}

// maxKeyBytes limits a private key in DER, because the time to check an RSA key grows with the cube
// of its length. A key of 16,384 bits takes 9.3 KiB.
const maxKeyBytes = 16 << 10

func checkKeySize(text []byte) error {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, "PRIVATE KEY") && len(block.Bytes) > maxKeyBytes {
			return fmt.Errorf("the private key is larger than the limit of %d KiB", maxKeyBytes>>10)
		}
	}
	return nil
}

// List reads all certificates of a file. It rejects a truncated file, because a partial CA list
// would lock out valid peers.
func List(path string) ([]*x509.Certificate, error) {
	list, _, err := read(path)
	return list, err
}

func read(path string) (list []*x509.Certificate, text []byte, err error) {
	if text, err = textfile.Read(path); err != nil {
		return nil, nil, err
	}
	blocks := 0
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		blocks++
		if block.Type != "CERTIFICATE" {
			continue
		}
		certificate, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", path, err)
		}
		list = append(list, certificate)
	}
	if blocks != bytes.Count(text, []byte("-----BEGIN ")) {
		return nil, nil, fmt.Errorf("%s: %w", path, errTruncated)
	}
	if len(list) == 0 {
		return nil, nil, fmt.Errorf("%s: %w", path, errNone)
	}
	return list, text, nil
}

// IsCurrent reports whether c is valid at this time.
func IsCurrent(c *x509.Certificate) bool {
	now := time.Now()
	return !now.Before(c.NotBefore) && !now.After(c.NotAfter)
}

// Validity describes why a certificate is not current: it has expired, or is not valid yet.
func Validity(c *x509.Certificate) string {
	if time.Now().Before(c.NotBefore) {
		return "is not valid before " + c.NotBefore.UTC().Format(time.RFC3339)
	}
	return "has expired at " + c.NotAfter.UTC().Format(time.RFC3339)
}

// CheckTime returns an error unless the certificate of a pair is current.
func CheckTime(pair *tls.Certificate) error {
	if IsCurrent(pair.Leaf) {
		return nil
	}
	return fmt.Errorf("%q %s", pair.Leaf.Subject, Validity(pair.Leaf))
}
