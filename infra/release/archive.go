package main

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/partial"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// archive writes an image with one layer as `docker save` does: an OCI image layout, and beside its
// index the list of images that older engines read.
func archive(img v1.Image, layer v1.Layer, p *program) ([]byte, error) {
	manifest, err := img.RawManifest()
	if err != nil {
		return nil, err
	}
	config, err := img.RawConfigFile()
	if err != nil {
		return nil, err
	}
	compressed, err := layer.Compressed()
	if err != nil {
		return nil, err
	}
	defer compressed.Close()
	files, err := io.ReadAll(compressed)
	if err != nil {
		return nil, err
	}
	tag := "ursula:" + strings.ReplaceAll(p.version, "+", "-") // a tag has no plus
	index, err := imageIndex(img, tag)
	if err != nil {
		return nil, err
	}
	list, err := json.Marshal([]map[string]any{{
		"Config": blobName(config), "Layers": []string{blobName(files)}, "RepoTags": []string{tag},
	}})
	if err != nil {
		return nil, err
	}
	return writeTar([]entry{
		{name: "oci-layout", mode: 0o644, content: []byte(`{"imageLayoutVersion":"1.0.0"}`)},
		{name: "index.json", mode: 0o644, content: index},
		{name: "manifest.json", mode: 0o644, content: list},
		{name: blobName(manifest), mode: 0o644, content: manifest},
		{name: blobName(config), mode: 0o644, content: config},
		{name: blobName(files), mode: 0o644, content: files},
	}, p.time)
}

func blobName(content []byte) string { return fmt.Sprintf("blobs/sha256/%x", sha256.Sum256(content)) }

// imageIndex names the image's manifest, and the tag that it gets when it is loaded.
func imageIndex(img v1.Image, tag string) ([]byte, error) {
	manifest, err := partial.Descriptor(img)
	if err != nil {
		return nil, err
	}
	manifest.Annotations = map[string]string{
		"io.containerd.image.name":          "docker.io/library/" + tag,
		"org.opencontainers.image.ref.name": tag[strings.IndexByte(tag, ':')+1:],
	}
	return json.Marshal(v1.IndexManifest{
		SchemaVersion: 2, MediaType: types.OCIImageIndex, Manifests: []v1.Descriptor{*manifest},
	})
}

// entry is a file of an archive, or a directory if its name ends in "/".
type entry struct {
	name    string
	mode    int64
	owner   int // user and group
	content []byte
}

// writeTar makes an archive of entries that carry the same time.
func writeTar(entries []entry, at time.Time) ([]byte, error) {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, e := range entries {
		header := &tar.Header{
			Name: e.name, Mode: e.mode, Uid: e.owner, Gid: e.owner, Size: int64(len(e.content)), ModTime: at,
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(e.content); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return out.Bytes(), err
}

// writeSums writes the checksums of all files of a directory, for `sha256sum --check`.
func writeSums(dir string) error {
	entries, err := os.ReadDir(dir) // sorted by name
	if err != nil {
		return err
	}
	var sums bytes.Buffer
	for _, entry := range entries {
		content, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err != nil {
			return err
		}
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(content), entry.Name())
	}
	return os.WriteFile(filepath.Join(dir, "SHA256SUMS"), sums.Bytes(), 0o644)
}
