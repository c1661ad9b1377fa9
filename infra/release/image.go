package main

import (
	"bytes"
	"fmt"
	"io"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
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
