package dist_test

import (
	"bytes"
	"context"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// service is a service of infra/docker/compose.yaml.
type service struct {
	Image       string
	Build       struct{ Context, Dockerfile string }
	Command     []string
	Environment map[string]string
	Healthcheck struct{ Test []string }
	Ports       []string
	Volumes     []string
}

func composeServices(t *testing.T) map[string]service {
	t.Helper()
	var file struct{ Services map[string]service }
	text, err := os.ReadFile(harness.Path(t, "infra", "docker", "compose.yaml"))
	if err == nil {
		err = yaml.Unmarshal(text, &file)
	}
	if err != nil || len(file.Services) == 0 {
		t.Fatalf("compose.yaml has %d services: %v", len(file.Services), err)
	}
	return file.Services
}

func TestComposePublishesOnlyOnLoopback(t *testing.T) {
	for name, s := range composeServices(t) {
		for _, port := range s.Ports {
			if !strings.HasPrefix(port, "127.0.0.1:") {
				t.Errorf("%s publishes %q, want the host 127.0.0.1", name, port)
			}
		}
	}
}

func TestComposePinsTheS3ServerOfTheTests(t *testing.T) {
	want := shell(t, harness.Path(t), `awk '$1 == "github.com/versity/versitygw" { print $2 }' integration/lib/s3server/versitygw/go.mod`)
	if got := composeServices(t)["s3"].Image; got != "versity/versitygw:"+want {
		t.Errorf("the image is %s, want the tag %s", got, want)
	}
}

// TestComposeClusterKeepsItsData runs the services as processes, through the loss of a node and a
// restart of everything. Each start is at another address.
func TestComposeClusterKeepsItsData(t *testing.T) {
	harness.Parallel(t)
	p := newProject(t)
	nodes := []string{"node1", "node2", "node3"}
	p.up(map[string]int{"s3": 1, "node1": 2, "node2": 3, "node3": 4})

	// Random bytes do not compress, so they can be found in an object.
	first := make([]byte, 1024)
	_, _ = rand.NewChaCha8([32]byte{}).Read(first)
	var want []byte
	appendThrough := func(node string, data []byte) {
		t.Helper()
		if reply, err := wire.NewPatient(p.url(node, 0)).Append(t.Context(), "trial", data); err != nil || !reply.OK() {
			t.Fatalf("append through %s: %v, %v", node, reply, err)
		}
		want = append(want, data...)
	}
	readThrough := func(node string) {
		t.Helper()
		if reply, err := wire.NewPatient(p.url(node, 0)).ReadAll(t.Context(), "trial"); err != nil || !bytes.Equal(reply.Body, want) {
			t.Fatalf("read through %s: %v, %v; want the %d bytes that were appended", node, reply, err, len(want))
		}
	}
	if reply, err := wire.NewPatient(p.url("node1", 0)).Create(t.Context(), "trial", nil); err != nil || !reply.OK() {
		t.Fatalf("create: %v, %v", reply, err)
	}
	appendThrough("node1", first)
	harness.Until(t, "the S3 server's volume has the first append", func() bool { return hasFileWith(p.volume("s3"), first[:64]) })

	p.kill("node1")
	readThrough("node2")
	appendThrough("node3", []byte("without node 1"))

	// Without node 2, an append needs node 1 at its new address.
	p.up(map[string]int{"node1": 5})
	p.awaitHealthyCluster("node3")
	p.kill("node2")
	appendThrough("node3", []byte("without node 2"))

	// An engine gives out addresses in the order of the starts, so services can swap them.
	p.down()
	p.up(map[string]int{"s3": 3, "node1": 4, "node2": 1, "node3": 5})
	p.awaitHealthyCluster("node1")
	for _, node := range nodes {
		appendThrough(node, []byte("through "+node))
		readThrough(node)
		harness.Await(t, func(ctx context.Context) error {
			page, err := harness.Get(ctx, nil, p.url(node, 1))
			if err == nil && !bytes.Contains(page, []byte(">trial<")) {
				t.Errorf("the console of %s does not list the stream:\n%s", node, page)
			}
			return err
		})
	}
}

// hasFileWith reports whether a file below dir contains some bytes. Files may come and go.
func hasFileWith(dir string, part []byte) bool {
	var paths []string
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		paths = append(paths, path)
		return nil
	})
	return slices.ContainsFunc(paths, func(path string) bool {
		content, _ := os.ReadFile(path)
		return bytes.Contains(content, part)
	})
}
