package main

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"io"
	"os"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// image makes a container image with one layer, in an archive that `docker load` and others read.
func image(p *program) ([]byte, error) {
	files, err := rootFiles(p)
	if err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(files)), nil
	}, tarball.WithMediaType(types.OCILayer))
	if err != nil {
		return nil, err
	}
	created := v1.Time{Time: p.time}
	img := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	img, err = mutate.ConfigFile(img, &v1.ConfigFile{
		OS: "linux", Architecture: p.arch, Created: created, Config: defaults(p), RootFS: v1.RootFS{Type: "layers"},
	})
	if err != nil {
		return nil, err
	}
	img, err = mutate.Append(img, mutate.Addendum{Layer: layer, History: v1.History{Created: created, CreatedBy: "make dist"}})
	if err != nil {
		return nil, err
	}
	return archive(img, layer, p)
}

// defaults says how a container is started. The server listens on all addresses of the container,
// because nobody else reaches its loopback address.
func defaults(p *program) v1.Config {
	return v1.Config{
		Entrypoint:   []string{"/usr/bin/ursula"},
		Cmd:          []string{"serve"},
		User:         fmt.Sprintf("%d:%d", user, user),
		WorkingDir:   dataDir,
		Env:          []string{"PATH=/usr/bin", "URSULA_DATA=" + dataDir, "URSULA_LISTEN=:4437"},
		ExposedPorts: map[string]struct{}{"4437/tcp": {}},
		Volumes:      map[string]struct{}{dataDir: {}},
		Labels: map[string]string{
			"org.opencontainers.image.title":       "ursula",
			"org.opencontainers.image.description": "A server for durable streams",
			"org.opencontainers.image.licenses":    "Apache-2.0",
			"org.opencontainers.image.version":     p.version,
		},
	}
}

const (
	dataDir = "/var/lib/ursula"
	user    = 65532 // the conventional id of the nonroot user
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

// authorities returns Mozilla's root certificates, except those with constraints, which a PEM file
// cannot express.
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
