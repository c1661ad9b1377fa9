package helm

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"ursula/integration/lib/harness"
)

// apiServer is a Kubernetes API server with its etcd and the controllers of workloads. There is no
// scheduler or kubelet.
type apiServer struct {
	t      *testing.T
	url    string
	dir    string
	client *http.Client
}

const adminToken = "test"

type object = map[string]any

func tool(t *testing.T, name string) string {
	path := harness.Path(t, "bin", "kubernetes", "bin", name)
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("run `make helm-tools`: %v", err)
	}
	return path
}

func write(t *testing.T, path string, content []byte) string {
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func startAPIServer(t *testing.T) *apiServer {
	dir, etcd, address := t.TempDir(), "http://"+harness.Address(t, "127.0.0.1"), harness.Address(t, "127.0.0.1")
	peer := "http://" + harness.Address(t, "127.0.0.1")
	a := &apiServer{t, "https://" + address, dir, &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}}
	harness.Daemon(t, func(ctx context.Context) error { _, err := harness.Get(ctx, a.client, etcd+"/health"); return err },
		tool(t, "etcd"), "--data-dir", filepath.Join(dir, "etcd"), "--listen-client-urls", etcd, "--advertise-client-urls", etcd,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer)
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	keyFile := write(t, filepath.Join(dir, "key"), pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}))
	_, port, _ := net.SplitHostPort(address)
	harness.Daemon(t, func(ctx context.Context) error { return a.try(ctx, "GET", "/readyz", nil, nil) },
		tool(t, "kube-apiserver"), "--etcd-servers", etcd, "--bind-address", "127.0.0.1", "--secure-port", port, "--cert-dir", dir,
		"--advertise-address", "127.0.0.1", "--endpoint-reconciler-type", "none", "--service-cluster-ip-range", "10.0.0.0/24",
		"--service-account-issuer", a.url, "--service-account-key-file", keyFile, "--service-account-signing-key-file", keyFile,
		"--token-auth-file", write(t, filepath.Join(dir, "tokens"), []byte(adminToken+",admin,admin,system:masters\n")),
		"--authorization-mode", "RBAC",
		"--feature-gates", "PodTopologyLabelsAdmission=true", "--disable-admission-plugins", "StorageObjectInUseProtection")
	config := write(t, filepath.Join(dir, "kubeconfig"), fmt.Appendf(nil, `{apiVersion: v1, kind: Config, current-context: c,
contexts: [{name: c, context: {cluster: c, user: u}}], users: [{name: u, user: {token: %s}}],
clusters: [{name: c, cluster: {server: %q, insecure-skip-tls-verify: true}}]}`, adminToken, a.url))
	harness.Daemon(t, func(context.Context) error { return nil },
		tool(t, "kube-controller-manager"), "--kubeconfig", config, "--leader-elect=false", "--secure-port", "0",
		"--controllers", "statefulset,deployment,replicaset,disruption,garbagecollector,job")
	return a
}

func (a *apiServer) try(ctx context.Context, method, path string, body, result any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, method, a.url+path, bytes.NewReader(text))
	if err != nil {
		return err
	}
	request.Header = http.Header{"Authorization": {"Bearer " + adminToken}, "Content-Type": {"application/json"}}
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := a.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if text, err = io.ReadAll(response.Body); err != nil || response.StatusCode/100 != 2 {
		return fmt.Errorf("%s %s: %s, %v", method, path, text, err)
	}
	if result == nil {
		return nil
	}
	return json.Unmarshal(text, result)
}

func (a *apiServer) do(t *testing.T, method, path string, body, result any) {
	t.Helper()
	if err := a.try(t.Context(), method, path, body, result); err != nil {
		t.Fatal(err)
	}
}

// helm runs a command on the release "prod", in the namespace "streams".
func (a *apiServer) helm(command string, args ...string) (string, error) {
	cmd := exec.CommandContext(a.t.Context(), tool(a.t, "helm"), append([]string{command, "prod",
		"--namespace", "streams", "--kube-apiserver", a.url, "--kube-token", adminToken, "--kube-insecure-skip-tls-verify"}, args...)...)
	cmd.Env = []string{"HOME=" + a.dir}
	output, err := cmd.CombinedOutput()
	return string(output), err
}
