package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"strings"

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
