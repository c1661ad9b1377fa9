package helm

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/credentials"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

const statefulSet = "/apis/apps/v1/namespaces/streams/statefulsets/prod-ursula"

// release is an installation of the chart, with running pods.
type release struct {
	*kubelet
	chart   string
	token   wire.Field
	streams []string // acknowledged streams; each contains its name
}

// newRelease starts a Kubernetes cluster, and installs nothing yet.
func newRelease(t *testing.T) *release {
	images := map[string]string{"ursula:last": harness.Earlier(t), "ursula:new": os.Getenv(harness.BinaryVar)}
	api, c := startAPIServer(t), credentials.New(t)
	api.do(t, "POST", "/api/v1/namespaces", object{"metadata": object{"name": "streams", "labels": object{"pod-security.kubernetes.io/enforce": "restricted"}}}, nil)
	secrets := tlsSecrets(t)
	secrets["access"] = filepath.Dir(c.Flags()[3])
	return &release{
		kubelet: startKubelet(t, api, images, secrets), chart: harness.Path(t, "infra", "helm", "ursula"),
		token: wire.Field{Name: "Authorization", Value: "Bearer " + c.Token},
	}
}

// installLastRelease installs the chart and the program of the last release.
func installLastRelease(t *testing.T) *release {
	archive := filepath.Join(t.TempDir(), "ursula.tgz")
	git := exec.Command("git", "-C", harness.Path(t), "archive", "--output", archive, "--prefix", "ursula/", harness.LastRelease().Commit+":infra/helm/ursula")
	if output, err := git.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	r := newRelease(t)
	r.install(archive, "image=ursula:last")
	return r
}

// install waits until the nodes are ready.
func (r *release) install(chart, values string) {
	r.t.Helper()
	file := write(r.t, filepath.Join(r.t.TempDir(), "values.yaml"), []byte(`
auth: {secret: access, policy: true, urlKey: true}
settings: {cold-cache: 2000000000, drain-delay: 0s, hot-bytes: 64MiB}
nodes: {groups: 4, storage: {className: growing}}`))
	if output, err := r.api.helm("install", chart, "--values", file, "--set", values); err != nil {
		r.t.Fatalf("%v: %s", err, output)
	}
	r.awaitRollout()
}

// upgrade changes some values, and keeps the others.
func (r *release) upgrade(values string) (output string) {
	r.t.Helper()
	output, err := r.api.helm("upgrade", r.chart, "--reuse-values", "--set", values)
	if err != nil || strings.Contains(output, "Warning") {
		r.t.Fatalf("%s: %v: %s", values, err, output)
	}
	return output
}

func (r *release) requireRefusal(values, want string) {
	r.t.Helper()
	if output, err := r.api.helm("upgrade", r.chart, "--reuse-values", "--set", values); err == nil || !strings.Contains(output, want) {
		r.t.Fatalf("%s is not refused with %q: %v: %s", values, want, err, output)
	}
}

// awaitPod returns the first pod whose name has a prefix and that meets a condition.
func (r *release) awaitPod(prefix, what string, holds func(pod) bool) (found pod) {
	r.t.Helper()
	harness.Until(r.t, prefix+" "+what, func() bool {
		var list struct{ Items []pod }
		r.api.do(r.t, "GET", pods, nil, &list)
		i := slices.IndexFunc(list.Items, func(p pod) bool { return strings.HasPrefix(p.Metadata.Name, prefix) && holds(p) })
		if i >= 0 {
			found = list.Items[i]
		}
		return i >= 0
	})
	return found
}

func (r *release) awaitReady(prefix string) pod {
	r.t.Helper()
	return r.awaitPod(prefix, "is ready", pod.ready)
}

// breakPod keeps a pod down until setBroken is called, and waits until Kubernetes knows.
func (r *release) breakPod(name string) {
	r.t.Helper()
	r.setBroken(name, true)
	r.awaitPod(name, "is down", func(p pod) bool { return !p.ready() })
}

// awaitObserved waits until the controller has seen the newest StatefulSet.
func (r *release) awaitObserved() (replicas int, revision string) {
	r.t.Helper()
	var set struct {
		Metadata struct{ Generation int }
		Spec     struct{ Replicas int }
		Status   struct {
			ObservedGeneration int
			UpdateRevision     string
		}
	}
	harness.Until(r.t, "the controller has seen the StatefulSet", func() bool {
		r.api.do(r.t, "GET", statefulSet, nil, &set)
		return set.Status.ObservedGeneration == set.Metadata.Generation
	})
	return set.Spec.Replicas, set.Status.UpdateRevision
}

// awaitRollout waits until all nodes are ready and up to date, and returns the uids of their pods.
func (r *release) awaitRollout() (uids []string) {
	r.t.Helper()
	replicas, revision := r.awaitObserved()
	for i := range replicas {
		uids = append(uids, r.awaitPod(fmt.Sprint("prod-ursula-", i), "is up to date", func(p pod) bool {
			return p.ready() && p.Metadata.Labels["controller-revision-hash"] == revision
		}).Metadata.UID)
	}
	return uids
}

// ctl runs `ursula ctl cluster` as if in the first pod.
func (r *release) ctl(args ...string) (output string) {
	r.t.Helper()
	volumes, err := r.volumes(r.t.Context(), r.awaitReady("prod-ursula-0"))
	if err != nil {
		r.t.Fatal(err)
	}
	return harness.Command(r.t, nil, append([]string{"ctl", "cluster", "--admin", "http://" + r.address(0) + ":4438",
		"--secret-file", filepath.Join(volumes["data"], "data", "admin-secret")}, args...)...)
}

// requireService creates streams in all groups through a pod, and reads all that were ever created.
func (r *release) requireService(prefix string) {
	r.t.Helper()
	client := wire.New("http://" + r.awaitReady(prefix).Status.PodIP + ":4437")
	defer client.CloseIdleConnections()
	for range 16 {
		name := fmt.Sprint("stream-", len(r.streams))
		harness.Await(r.t, func(ctx context.Context) error {
			if reply, err := client.Create(ctx, name, []byte(name), r.token); err != nil || !reply.OK() {
				return fmt.Errorf("create %s: %v, %v", name, reply, err)
			}
			return nil
		})
		r.streams = append(r.streams, name)
	}
	for _, name := range r.streams {
		harness.Await(r.t, func(ctx context.Context) error {
			if reply, err := client.Do(ctx, "GET", name, nil, r.token); err != nil || string(reply.Body) != name {
				return fmt.Errorf("read %s: %v, %v", name, reply, err)
			}
			return nil
		})
	}
}

// tlsSecrets returns the directories of the Secrets node-tls and edge-tls.
func tlsSecrets(t *testing.T) map[string]string {
	public, key, _ := ed25519.GenerateKey(nil)
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "ca"}, NotAfter: time.Now().AddDate(1, 0, 0), IsCA: true, BasicConstraintsValid: true}
	encode := func(kind string) func([]byte, error) []byte {
		return func(der []byte, err error) []byte {
			if err != nil {
				t.Fatal(err)
			}
			return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
		}
	}
	dirs := map[string]string{}
	for name, units := range map[string][]string{"node-tls": nil, "edge-tls": {"ursula-edge"}} {
		dir, own := t.TempDir(), &x509.Certificate{Subject: pkix.Name{CommonName: name, OrganizationalUnit: units}, NotAfter: ca.NotAfter}
		ownPublic, ownKey, _ := ed25519.GenerateKey(nil)
		write(t, filepath.Join(dir, "ca.crt"), encode("CERTIFICATE")(x509.CreateCertificate(rand.Reader, ca, ca, public, key)))
		write(t, filepath.Join(dir, "tls.crt"), encode("CERTIFICATE")(x509.CreateCertificate(rand.Reader, own, ca, ownPublic, key)))
		write(t, filepath.Join(dir, "tls.key"), encode("PRIVATE KEY")(x509.MarshalPKCS8PrivateKey(ownKey)))
		dirs[name] = dir
	}
	return dirs
}
