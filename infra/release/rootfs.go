package main

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"os"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

const (
	dataDir = "/var/lib/ursula"
	user    = 65532 // what images without a root user have by custom
)

// rootFiles is the file system of the image, as a tar archive.
func rootFiles(p *program) ([]byte, error) {
	certificates, err := authorities()
	if err != nil {
		return nil, err
	}
	licenses, err := os.ReadFile(p.file(licensesSuffix))
	if err != nil {
		return nil, err
	}
	account := fmt.Sprintf("ursula:x:%d:%d::%s:/usr/sbin/nologin\n", user, user, dataDir)
	return writeTar([]entry{
		{name: "etc/", mode: 0o755},
		{name: "etc/group", mode: 0o644, content: fmt.Appendf(nil, "ursula:x:%d:\n", user)},
		{name: "etc/passwd", mode: 0o644, content: []byte(account)},
		{name: "etc/ssl/", mode: 0o755},
		{name: "etc/ssl/certs/", mode: 0o755},
		{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, content: certificates},
		{name: "tmp/", mode: 0o1777},
		{name: "usr/", mode: 0o755},
		{name: "usr/bin/", mode: 0o755},
		{name: "usr/bin/ursula", mode: 0o755, content: p.content},
		{name: "usr/share/", mode: 0o755},
		{name: "usr/share/doc/", mode: 0o755},
		{name: "usr/share/doc/ursula/", mode: 0o755},
		{name: "usr/share/doc/ursula/copyright", mode: 0o644, content: licenses},
		{name: "var/", mode: 0o755},
		{name: "var/lib/", mode: 0o755},
		{name: "var/lib/ursula/", mode: 0o700, owner: user},
	}, p.time)
}

// authorities is Mozilla's list of certificate authorities, without those that it trusts only in
// part: a file cannot say that.
func authorities() ([]byte, error) {
	var out bytes.Buffer
	for root := range bundle.Roots() {
		if root.Constraint != nil {
			continue
		}
		if err := pem.Encode(&out, &pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}); err != nil {
			return nil, err
		}
	}
	return out.Bytes(), nil
}
