// Package front runs the proxies that operators put in front of the server: nginx, Caddy and
// HAProxy with TLS and HTTP/2 towards the clients, and nginx and Varnish as caches.
//
// Each function starts a proxy that stops with the test, and returns its URL. Certificates are
// self-signed. A listen parameter is an address from harness.Address, so that the server can be
// told its public URL before the proxy starts.
package front

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/certificate"
	"ursula/integration/lib/harness"
)

// Nginx starts nginx in front of the server at the URL target, with the settings that long
// responses need.
func Nginx(t testing.TB, target string) string {
	return nginxProxy(t, target, `
        proxy_http_version 1.1;
        proxy_set_header Connection "";
        proxy_set_header Host $host;
        proxy_read_timeout 75s;`)
}

// DefaultNginx is Nginx with its default settings: it speaks HTTP/1.0 with the server.
func DefaultNginx(t testing.TB, target string) string { return nginxProxy(t, target, "") }

func nginxProxy(t testing.TB, target, settings string) string {
	listen := harness.Address(t, "127.0.0.1")
	return "https://" + nginx(t, listen, fmt.Sprintf(`
server {
    listen %s ssl http2;
    ssl_certificate %[2]s;
    ssl_certificate_key %[2]s;
    client_max_body_size 0;
    location / {
        proxy_pass %s;%s
    }
}`, listen, pem(t), target, settings))
}

// nginx runs nginx with the given lines in its http block, and returns listen.
func nginx(t testing.TB, listen, lines string) string {
	dir := t.TempDir()
	return run(t, listen, find(t, "nginx"), "-p", dir, "-e", "stderr", "-c", write(t, fmt.Sprintf(`
daemon off;
master_process off;
pid %[1]s/pid;
events {}
http {
    access_log off;
    client_body_temp_path %[1]s/bodies;
    proxy_temp_path %[1]s/answers;
    fastcgi_temp_path %[1]s/fastcgi;
    scgi_temp_path %[1]s/scgi;
    uwsgi_temp_path %[1]s/uwsgi;
    %[2]s
}
`, dir, lines)))
}

// HAProxy starts HAProxy in front of the server at the URL target.
func HAProxy(t testing.TB, target string) string {
	return haproxy(t, harness.Address(t, "127.0.0.1"), longTimeouts, target)
}

const longTimeouts = "timeout client 75s\ntimeout server 75s\n"

// LoadBalancer starts HAProxy with the timeouts and headers of an AWS load balancer, in front of
// the nodes or edges at the URLs targets. It adds token to requests that have no credential, so
// that clients without one can use a server that needs it.
//
// A response may be silent for a tenth of the idle timeout of AWS. Connections without a request
// get the whole timeout, because clients that are busy for seconds reuse them.
func LoadBalancer(t testing.TB, listen, token string, targets ...string) string {
	return haproxy(t, listen, fmt.Sprintf(`
    timeout client 60s
    timeout server 6s
    option forwardfor
    option redispatch 1
    http-request set-header X-Forwarded-Proto https
    http-request set-header Authorization "Bearer %s" unless { req.hdr(Authorization) -m found } or { url_param(token) -m found }
`, token), targets...)
}

// haproxy runs HAProxy with the given settings. It speaks HTTP/2 with targets that have TLS.
func haproxy(t testing.TB, listen, settings string, targets ...string) string {
	for i, target := range targets {
		if address, secure := strings.CutPrefix(target, "https://"); secure {
			target = address + " ssl verify none alpn h2"
		}
		settings += fmt.Sprintf("server ursula%d %s\n", i, strings.TrimPrefix(target, "http://"))
	}
	return "https://" + run(t, listen, find(t, "haproxy"), "-db", "-f", write(t, fmt.Sprintf(`
listen ursula
    mode http
    timeout connect 5s
    bind %s ssl crt %s alpn h2,http/1.1
%s`, listen, pem(t), settings)))
}

// pem returns a file with a new key and its certificate.
func pem(t testing.TB) string {
	path, _ := certificate.Write(t, t.TempDir())
	return path
}

// write returns a new configuration file.
func write(t testing.TB, text string) string {
	path := filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// find returns the path of a program. Debian's /usr/sbin is not on every user's PATH.
func find(t testing.TB, program string) string {
	path, err := exec.LookPath(program)
	if err != nil {
		path, err = exec.LookPath(filepath.Join("/usr/sbin", program))
	}
	if err != nil {
		t.Fatalf("%v: run `make system-packages`", err)
	}
	return path
}

// run runs a program until the test ends, waits until it accepts connections, and returns listen.
func run(t testing.TB, listen string, command ...string) string {
	harness.Daemon(t, func(context.Context) error {
		conn, err := net.Dial("tcp", listen)
		if err != nil {
			return err
		}
		return conn.Close()
	}, command...)
	return listen
}
