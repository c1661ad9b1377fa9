package terraform_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/harness"
)

// host has its own network, processes and system directories (testdata/host.sh), so programs run
// there with the addresses, ports and paths that they have on AWS. It reaches only other hosts.
// Linux does not add the CPU time of the processes that end with a host to that of the test.
type host struct {
	t         *testing.T
	name      string
	pid       int // process id of unshare
	env       []string
	transport *http.Transport // connects from this host
	powerOff  func()
}

const systemPath = "/usr/bin:/usr/sbin:/bin:/sbin"

func needHosts(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 || exec.Command("unshare", "--net", "--mount", "--pid", "--fork", "true").Run() != nil {
		t.Skip("the machines need root and namespaces")
	}
}

func newHost(t *testing.T, name string) *host {
	t.Helper()
	dir := t.TempDir()
	h := &host{t: t, name: name, env: []string{"PATH=" + systemPath, "TMPDIR=/run"}}
	cmd := exec.Command("unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "bash", source(t, "integration/terraform/testdata/host.sh"), dir)
	cmd.Env, cmd.Stderr = h.env, t.Output()
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	output, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	h.pid, h.transport = cmd.Process.Pid, &http.Transport{DialContext: h.dial, DisableCompression: true, MaxIdleConnsPerHost: 16}
	h.powerOff = sync.OnceFunc(func() {
		input.Close()
		_ = cmd.Wait()
		h.transport.CloseIdleConnections()
	})
	t.Cleanup(func() {
		if h.powerOff(); t.Failed() {
			logs, _ := filepath.Glob(filepath.Join(dir, "log", "*.log"))
			for _, file := range logs {
				text, _ := os.ReadFile(file)
				t.Logf("end of %s on %s:\n%s", filepath.Base(file), name, text[max(0, len(text)-4000):])
			}
		}
	})
	if _, err := bufio.NewReader(output).ReadString('\n'); err != nil {
		t.Fatalf("%s did not start: %v", name, err)
	}
	return h
}

// command returns a script that runs on the host as root.
func (h *host) command(script string, args ...string) *exec.Cmd {
	ns := fmt.Sprintf("/proc/%d/ns/", h.pid)
	cmd := exec.Command("nsenter", append([]string{"--net=" + ns + "net", "--mount=" + ns + "mnt", "--pid=" + ns + "pid_for_children",
		"bash", "-c", script, "bash"}, args...)...)
	cmd.Env = slices.Clone(h.env)
	return cmd
}

// run runs a script, every command of which must succeed, and returns what it printed.
func (h *host) run(script string, args ...string) string {
	h.t.Helper()
	out, err := h.command("set -euo pipefail\n"+script, args...).CombinedOutput()
	if err != nil {
		h.t.Fatalf("on %s: %s: %v\n%s", h.name, script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// await repeats a script until it succeeds.
func (h *host) await(script string, args ...string) {
	h.t.Helper()
	harness.Await(h.t, func(ctx context.Context) error {
		out, err := h.command(script, args...).CombinedOutput()
		if err == nil {
			return nil
		}
		harness.Sleep(ctx, 2*time.Second)
		return fmt.Errorf("on %s: %s: %w\n%s", h.name, script, err, out)
	})
}

// start runs a program until the host is off.
func (h *host) start(command ...string) {
	h.t.Helper()
	h.run(`"$@" &>/var/log/program.log &`, command...)
}

// plug connects a host to the bridge of this one. Like a network interface of EC2, an address keeps
// its MAC address.
func (h *host) plug(other *host, address netip.Prefix) {
	h.t.Helper()
	ip := address.Addr().As4()
	link := fmt.Sprintf("to%x", ip)
	cmd := h.command(`ip link delete "$1" 2>/dev/null; ip link add name "$1" master vpc up type veth peer name eth0 netns /proc/self/fd/3`, link)
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", other.pid))
	if err != nil {
		h.t.Fatal(err)
	}
	defer namespace.Close()
	cmd.ExtraFiles = []*os.File{namespace}
	if out, err := cmd.CombinedOutput(); err != nil {
		h.t.Fatalf("%v: %s", err, out)
	}
	other.run(`ip link set eth0 address "$1" up; ip address add "$2" dev eth0`, "02:00:"+net.HardwareAddr(ip[:]).String(), address.String())
}

// dial takes only IP addresses: a name would be resolved, and dialled, outside the host.
func (h *host) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if _, err := netip.ParseAddrPort(address); err != nil {
		return nil, err
	}
	return inNetworkOf(h.pid, func() (net.Conn, error) { return new(net.Dialer).DialContext(ctx, network, address) })
}

// serve answers at an address of the host until the test ends, with TLS if it has a certificate.
func (h *host) serve(address string, handler http.Handler, certificates ...tls.Certificate) {
	h.t.Helper()
	l, err := inNetworkOf(h.pid, func() (net.Listener, error) { return net.Listen("tcp4", address) })
	if err != nil {
		h.t.Fatal(err)
	}
	if len(certificates) > 0 {
		l = tls.NewListener(l, &tls.Config{Certificates: certificates, NextProtos: []string{"h2", "http/1.1"}})
	}
	server := &http.Server{Handler: handler, ErrorLog: log.New(io.Discard, "", 0)}
	go func() { _ = server.Serve(l) }()
	h.t.Cleanup(func() { server.Close() })
}
