package dist_test

import (
	"crypto/x509"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// image is what container engines read of an image.
type image struct {
	Architecture string
	Config       struct {
		Entrypoint, Cmd, Env []string
		User                 string
		Labels               map[string]string
	}
}

// servesInContainer starts a server as an engine does: with the image's files, user, environment
// and entry point.
func servesInContainer(t *testing.T, archive string) {
	rootOnly(t)
	unpacked, root := t.TempDir(), t.TempDir()
	run(t, "tar", "--extract", "--file", archive, "--directory", unpacked)
	var images []struct {
		Config           string
		Layers, RepoTags []string
	}
	read(t, filepath.Join(unpacked, "manifest.json"), &images)
	if len(images) != 1 || !slices.Equal(images[0].RepoTags, []string{"ursula:" + version}) || len(images[0].Layers) != 1 {
		t.Fatalf("the archive has %+v", images)
	}
	var i image
	read(t, filepath.Join(unpacked, images[0].Config), &i)
	if i.Architecture != "amd64" || !slices.Equal(i.Config.Cmd, []string{"serve"}) ||
		i.Config.Labels["org.opencontainers.image.version"] != version {
		t.Errorf("the image is %+v", i)
	}
	run(t, "tar", "--extract", "--same-permissions", "--same-owner", "--file", filepath.Join(unpacked, images[0].Layers[0]), "--directory", root)

	certificates, err := os.ReadFile(filepath.Join(root, "etc/ssl/certs/ca-certificates.crt"))
	if err != nil || !x509.NewCertPool().AppendCertsFromPEM(certificates) {
		t.Errorf("the image has no certificate authorities: %v", err)
	}
	command := []string{"exec env --ignore-environment", strings.Join(i.Config.Env, " "), "/usr/sbin/chroot --userspec", i.Config.User, root}
	command = append(append(command, i.Config.Entrypoint...), `"$@"`)
	// The command drops the environment, which would announce inherited listeners.
	appends(t, harness.Start(t, harness.Config{Dir: "/var/lib/ursula", Binary: script(t, strings.Join(command, " ")), OwnListeners: true}))
}

func read(t *testing.T, path string, into any) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
}
