package kubernetes

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
)

// The addresses exist only in the test's network namespaces, which have no route to the outside.
const (
	control  = "10.200.0.1" // bridge address for the control plane, DNS, S3 and the clients
	services = "10.202.0.0/24"
	s3Key    = "not-a-secret"

	hosts          = 3
	volumesPerHost = 10 // a released volume is not bound again
)

// cluster is a Kubernetes cluster with an S3 server.
type cluster struct {
	dir     string
	buckets string // directory with a subdirectory for each bucket
}

// startCluster returns when all hosts are ready. dir has the archives of the images.
func startCluster(t *testing.T, dir string) *cluster {
	c := &cluster{dir: dir, buckets: t.TempDir()}
	c.useTools(t)
	// Without the route, connections fail before kube-proxy's rules translate them.
	shell(t, dir, fmt.Sprintf(`ip link set lo up
ip link add switch address 02:00:00:00:00:01 type bridge
ip address add %s/24 dev switch
ip link set switch up
ip route add %s dev switch`, control, services))
	c.startControlPlane(t)
	harness.Daemon(t, listening("7070"), s3server.Program(t), "--port", control+":7070", "--access", s3Key, "--secret", s3Key,
		"--keep-alive", "--quiet", "posix", c.buckets)
	for n := 1; n <= hosts; n++ {
		c.startHost(t, n)
	}
	harness.Await(t, func(ctx context.Context) error {
		_, err := tryShell(ctx, dir, fmt.Sprintf("for n in $(seq %d); do kubectl wait --for create --for condition=Ready node/host-$n; done", hosts))
		return err
	})
	return c
}

// useTools sets the environment of all programs.
func (c *cluster) useTools(t *testing.T) {
	debian := harness.Path(t, "bin", "kubelets", "debian")
	libraries, err := filepath.Glob(filepath.Join(debian, "usr", "lib", "*-linux-gnu"))
	if err != nil || len(libraries) != 1 {
		t.Fatalf("run `make kubernetes-tools`: %v, %v", libraries, err)
	}
	links := t.TempDir()
	shell(t, links, fmt.Sprintf(`ln -s %q ursula
for name in ip{,6}tables{,-save,-restore}; do ln -s %q $name; done`, os.Getenv(harness.BinaryVar), debian+"/usr/sbin/xtables-legacy-multi"))
	t.Setenv("PATH", strings.Join([]string{links, harness.Path(t, "bin", "kubernetes", "bin"), harness.Path(t, "bin", "kubelets", "bin"),
		debian + "/usr/bin", debian + "/usr/sbin", os.Getenv("PATH")}, ":"))
	t.Setenv("LD_LIBRARY_PATH", libraries[0])
	t.Setenv("XTABLES_LIBDIR", libraries[0]+"/xtables")
	t.Setenv("HOME", c.dir)
	t.Setenv("KUBECONFIG", writeKubeconfig(t, c.dir, "default"))
}

func writeKubeconfig(t *testing.T, dir, namespace string) string {
	return write(t, filepath.Join(dir, "kubeconfig"), fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: c,
contexts: [{name: c, context: {cluster: c, user: u, namespace: %s}}], users: [{name: u, user: {token: test}}],
clusters: [{name: c, cluster: {server: "https://%s:6443", insecure-skip-tls-verify: true}}]}`, namespace, control))
}

func (c *cluster) startControlPlane(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	config := os.Getenv("KUBECONFIG")
	keyFile := write(t, filepath.Join(c.dir, "key"), string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})))
	harness.Daemon(t, started, "etcd")
	harness.Daemon(t, func(ctx context.Context) error {
		if err := listening("6443")(ctx); err != nil {
			return err
		}
		_, err := tryShell(ctx, c.dir, "kubectl get --raw /readyz")
		return err
	}, "kube-apiserver", "--etcd-servers", "http://localhost:2379", "--advertise-address", control, "--cert-dir", c.dir,
		"--service-cluster-ip-range", services, "--service-account-issuer", "test", "--service-account-key-file", keyFile,
		"--service-account-signing-key-file", keyFile, "--kubelet-preferred-address-types", "InternalIP",
		"--token-auth-file", write(t, filepath.Join(c.dir, "tokens"), "test,admin,admin,system:masters\n"),
		"--feature-gates", "PodTopologyLabelsAdmission=true")
	harness.Daemon(t, started, "kube-controller-manager", "--kubeconfig", config, "--leader-elect=false", "--secure-port", "0",
		"--flex-volume-plugin-dir", t.TempDir(), "--root-ca-file", filepath.Join(c.dir, "apiserver.crt"))
	harness.Daemon(t, started, "kube-scheduler", "--kubeconfig", config, "--leader-elect=false", "--secure-port", "0")
	harness.Daemon(t, started, "kube-proxy", "--kubeconfig", config, "--hostname-override", "host-1", "--conntrack-max-per-core", "0", "--oom-score-adj", "0")
	// A pod that returns is found after the TTL, so that decides how long the test takes.
	harness.Daemon(t, listening("53"), "coredns", "-conf", write(t, filepath.Join(c.dir, "Corefile"),
		fmt.Sprintf(".:53 {\n bind %s\n kubernetes cluster.local {\n  kubeconfig %s c\n  ttl 1\n }\n}\n", control, config)))
	shell(t, c.dir, `kubectl create --filename - <<END
{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/no-provisioner, volumeBindingMode: WaitForFirstConsumer,
 metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}
END`)
}

// startHost starts host number n, which is also a zone, and creates its volumes.
func (c *cluster) startHost(t *testing.T, n int) {
	name := fmt.Sprint("host-", n)
	dir, address := filepath.Join(c.dir, name), fmt.Sprint("10.200.0.1", n)
	shell(t, c.dir, fmt.Sprintf(`host=%s address=%s n=%d
mkdir -p $host/cni
ip netns add $host
ip link add $host type veth peer name eth0 netns $host
ip link set $host master switch up
ip route add 10.201.$n.0/24 via $address
ip -n $host link set lo up
ip -n $host link set eth0 up
ip -n $host address add $address/24 dev eth0
ip -n $host route add %s via %s # the chart's Job calls the API server
for other in $(seq %d); do [ $other = $n ] || ip -n $host route add 10.201.$other.0/24 via 10.200.0.1$other; done
for i in $(seq %d); do mkdir $host/volume-$i; cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: $host-$i}
spec: {storageClassName: local, capacity: {storage: 50Gi}, accessModes: [ReadWriteOnce], local: {path: "$PWD/$host/volume-$i"},
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [$host]}]}]}}}
END
done | kubectl create --validate=false --filename -`, name, address, n, services, control, hosts, volumesPerHost))
	write(t, filepath.Join(dir, "cni", "pods.conflist"), fmt.Sprintf(`{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "isGateway": true,
"ipam": {"type": "host-local", "subnet": "10.201.%d.0/24", "routes": [{"dst": "10.200.0.0/15"}, {"dst": %q}]}}]}`, n, services))
	write(t, filepath.Join(dir, "containerd.toml"), fmt.Sprintf(`version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"] # they write to /opt, and load a module
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = %q
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = %q, conf_dir = %q}
`, pauseImage, harness.Path(t, "bin", "kubelets", "debian", "usr", "lib", "cni"), filepath.Join(dir, "cni")))
	harness.Daemon(t, started, "env", "HOST_ADDRESS="+address, "nsenter", "--net=/run/netns/"+name, machine(t), "host", dir)
}

func started(context.Context) error { return nil }

func listening(port string) func(context.Context) error {
	return func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(control, port))
		if err != nil {
			return err
		}
		return conn.Close()
	}
}

func write(t *testing.T, path, content string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// shell runs a script in a directory, and returns its output.
func shell(t *testing.T, dir, script string) string {
	t.Helper()
	output, err := tryShell(t.Context(), dir, script)
	if err != nil {
		t.Fatal(err)
	}
	return output
}

// tryShell stops at the first command that fails. The script uses the directory's kubeconfig.
func tryShell(ctx context.Context, dir, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*harness.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", script)
	// After a timeout, a command may still have the output open.
	cmd.Dir, cmd.WaitDelay = dir, time.Second
	cmd.Env = append(cmd.Environ(), "KUBECONFIG="+filepath.Join(dir, "kubeconfig"))
	output, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s\n%w: %s", script, err, output)
	}
	return strings.TrimSpace(string(output)), err
}
