// Package front runs the proxies that operators put before the server: nginx, Caddy and
// HAProxy, with TLS and HTTP/2 towards the clients, and nginx and Varnish as caches.
//
// It owns their processes, their configuration and their certificate, which signs
// itself. The configuration of the caches is that of infra/cdn.
package front

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"ursula/integration/certificate"
	"ursula/integration/harness"
)

// Nginx starts nginx before the server at the URL target and returns its own URL.
func Nginx(t testing.TB, target string) string {
	t.Helper()
	return start(t, "nginx", nginxConfig, target, nginxFlags)
}

// NginxAsItComes is Nginx without any settings for proxies: it speaks HTTP/1.0 with the
// server.
func NginxAsItComes(t testing.TB, target string) string {
	t.Helper()
	return start(t, "nginx", plainNginxConfig, target, nginxFlags)
}

func nginxFlags(config, dir string) []string {
	return []string{"-c", config, "-p", dir, "-e", filepath.Join(dir, "error.log")}
}

// HAProxy starts HAProxy before the server at the URL target and returns its own URL.
func HAProxy(t testing.TB, target string) string {
	t.Helper()
	return start(t, "haproxy", haproxyConfig, target, haproxyFlags)
}

// LoadBalancer starts HAProxy with the timeouts and headers of a load balancer of AWS, which
// docs/aws.md puts before the nodes or edges at the URLs targets. It sends token with requests that have
// no credential, so that clients without one can use a server that wants it. It listens at an address
// of harness.Address, so that the server can know its public URL.
func LoadBalancer(t testing.TB, listen, token string, targets ...string) string {
	t.Helper()
	return startAt(t, listen, "haproxy", balancerConfig(token, targets), "", haproxyFlags)
}

func haproxyFlags(config, _ string) []string { return []string{"-db", "-f", config} }

// configure renders a configuration that listens at an address and has its files,
// among them the certificate, in a directory.
type configure func(listen, target, dir string) string

func start(t testing.TB, program string, render configure, target string, flags func(config, dir string) []string) string {
	t.Helper()
	return startAt(t, harness.Address(t, "127.0.0.1"), program, render, target, flags)
}

func startAt(t testing.TB, listen, program string, render configure, target string, flags func(config, dir string) []string) string {
	t.Helper()
	dir := t.TempDir()
	certificate.Write(t, dir)
	run(t, listen, append([]string{find(t, program)}, flags(write(t, dir, "config", render(listen, target, dir)), dir)...)...)
	return "https://" + listen
}

// write creates a file and returns its path.
func write(t testing.TB, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// find returns the path of a program. Debian's /usr/sbin is not on every user's PATH.
func find(t testing.TB, program string) string {
	t.Helper()
	path, err := exec.LookPath(program)
	if err != nil {
		path, err = exec.LookPath(filepath.Join("/usr/sbin", program))
	}
	if err != nil {
		t.Fatalf("%v: run `make system-packages`", err)
	}
	return path
}

// run runs a program until the test ends, and waits until it accepts connections.
func run(t testing.TB, listen string, command ...string) {
	t.Helper()
	harness.Daemon(t, func(context.Context) error {
		conn, err := net.Dial("tcp", listen)
		if err != nil {
			return err
		}
		return conn.Close()
	}, command...)
}
