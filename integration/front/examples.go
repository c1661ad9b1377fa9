package front

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// Server is what a proxy of the manual forwards to.
type Server struct {
	Address string
	// HealthPort serves /readyz on the host of Address. It is the same for all servers of a proxy.
	// If it is empty, the proxy gets no health checks, as in front of a cache.
	HealthPort string
}

// Single describes the only server of a proxy. Its admin port answers the health checks.
func Single(s *harness.Server) Server {
	return Server{strings.TrimPrefix(s.URL(), "http://"), s.AdminURL()[strings.LastIndex(s.AdminURL(), ":")+1:]}
}

// Rules selects the manual's examples that block paths, by their first words. The zero value blocks
// nothing.
type Rules struct{ nginx, haproxy string }

// DenyList hides the bucket "internal", and the streams below "internal/".
func DenyList() Rules { return Rules{"if ($uri ~", "http-request deny if"} }

// AllowList admits only the bucket "public", and the streams below "public/".
func AllowList() Rules { return Rules{"if ($request_uri !~", "http-request deny unless"} }

// Nginx starts nginx with the configuration in infra/proxies and the rules, in front of servers.
func (r Rules) Nginx(t testing.TB, listen string, servers ...Server) string {
	pem := pem(t)
	return "https://" + nginx(t, listen, adapt(t, balancing(t, "nginx.conf", servers), map[string]string{
		"listen 443":             optional(t, r.nginx) + "listen " + listen,
		"/etc/nginx/streams.pem": pem, "/etc/nginx/streams.key": pem,
		"127.0.0.1:4442": harness.Address(t, "127.0.0.1"), "/var/cache/nginx-ursula": t.TempDir(),
	}))
}

// HAProxy does the same with HAProxy.
func (r Rules) HAProxy(t testing.TB, listen string, servers ...Server) string {
	return "https://" + r.runHAProxy(t, listen, servers, map[string]string{"bind :443": "bind " + listen, "/etc/haproxy/streams.pem": pem(t)})
}

func (r Rules) runHAProxy(t testing.TB, listen string, servers []Server, changes map[string]string) string {
	changes["abns@ursula"] = "abns@" + listen // all processes of a host share these names
	config := adapt(t, balancing(t, "haproxy.cfg", servers), changes) + optional(t, r.haproxy)
	return run(t, listen, find(t, "haproxy"), "-db", "-f", write(t, config))
}

// origin returns the address to which a cache forwards: the only server, or else the manual's
// HAProxy without TLS.
func origin(t testing.TB, servers []Server) string {
	if len(servers) == 1 {
		return servers[0].Address
	}
	listen := harness.Address(t, "127.0.0.1")
	return Rules{}.runHAProxy(t, listen, servers, map[string]string{":443 ssl crt /etc/haproxy/streams.pem alpn h2,http/1.1": listen})
}

// balancing returns a configuration of infra/proxies whose three nodes are the servers, repeated if
// there are fewer.
func balancing(t testing.TB, name string, servers []Server) string {
	config, healthPort := published(t, "proxies", name), servers[0].HealthPort
	if healthPort == "" {
		config = withoutChecks(config)
		healthPort = "1" // what is left of the checks must parse, but is not used
	}
	// One pass, because a test's own addresses may contain the manual's ports.
	changes := []string{"port 4440", "port " + healthPort}
	for i := range 3 {
		node, address := fmt.Sprint("10.0.0.", i+1), servers[i%len(servers)].Address
		host, _, _ := strings.Cut(address, ":")
		changes = append(changes, node+":4437", address, node+":4440", host+":"+healthPort)
	}
	config = strings.NewReplacer(changes...).Replace(config)
	if strings.Contains(config, "10.0.0.") {
		t.Fatalf("front: an address of the manual is left in\n%s", config)
	}
	return config
}

// withoutChecks removes the health checks from an example, as the manual describes.
func withoutChecks(config string) string {
	config = regexp.MustCompile(`(?m)^\s*(auth_request|default-server|health_).*$`).ReplaceAllString(config, "")
	return strings.ReplaceAll(config, "http://$ursula", "http://ursula")
}

func optional(t testing.TB, beginning string) string {
	if beginning == "" {
		return ""
	}
	return Example(t, beginning)
}

// TokenNginx starts the manual's nginx that gives the durable proxy a token and the bucket
// "responses".
func TokenNginx(t testing.TB, listen, server, token string) string {
	return "http://" + nginx(t, listen, adapt(t, Example(t, "server {"), map[string]string{
		"listen 127.0.0.1:4441": "listen " + listen, "http://127.0.0.1:4437": "http://" + server, "Bearer TOKEN": "Bearer " + token,
	}))
}

// ExampleCaddy starts Caddy with the configuration in infra/proxies. It gets a certificate from the
// test, so it asks no authority for one.
func ExampleCaddy(t testing.TB, listen string, servers ...Server) string {
	host, port, _ := strings.Cut(listen, ":")
	site := adapt(t, balancing(t, "Caddyfile", servers), map[string]string{
		"streams.example.com {": fmt.Sprintf("https://:%s {\nbind %s\ntls %[3]s %[3]s", port, host, pem(t)),
	})
	// No HTTP/3: the UDP port is not reserved.
	const global = "{\nadmin off\nauto_https off\nservers {\nprotocols h1 h2\n}\n}\n"
	return "https://" + run(t, listen, "env", "-i", "HOME="+t.TempDir(), find(t, "caddy"), "run", "--config", write(t, global+site), "--adapter", "caddyfile")
}

// Example returns the one code block of the manual that begins with a text.
func Example(t testing.TB, beginning string) string {
	t.Helper()
	var found []string
	err := filepath.WalkDir(harness.Path(t, "docs"), func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Name() == "node_modules" {
			return fs.SkipDir
		}
		if err != nil || filepath.Ext(path) != ".md" {
			return err
		}
		text, err := os.ReadFile(path)
		for block := range strings.SplitSeq(string(text), "```") {
			if _, code, _ := strings.Cut(block, "\n"); strings.HasPrefix(code, beginning) {
				found = append(found, code)
			}
		}
		return err
	})
	if err != nil || len(found) != 1 {
		t.Fatalf("%d examples in docs begin with %q, want 1 (%v)", len(found), beginning, err)
	}
	return found[0]
}

// Varnish starts Varnish with the configuration in infra/cdn, in front of some servers.
func Varnish(t testing.TB, listen string, servers ...Server) string {
	host, port, _ := strings.Cut(origin(t, servers), ":")
	config := write(t, recommended(t, "varnish.vcl", map[string]string{"127.0.0.1": host, "4437": port}))
	command := []string{find(t, "varnishd"), "-F", "-j", "none", "-n", filepath.Dir(config), "-a", listen, "-f", config, "-s", "malloc,64m"}
	return "http://" + run(t, listen, append(command, strings.Fields(Example(t, "-p timeout_idle"))...)...)
}

// CachingNginx starts nginx with the configuration in infra/cdn.
func CachingNginx(t testing.TB, listen string, servers ...Server) string {
	return "http://" + nginx(t, listen, recommended(t, "nginx.conf", map[string]string{
		"listen 80": "listen " + listen, "127.0.0.1:4437": origin(t, servers), "/var/cache/nginx": t.TempDir(),
	}))
}

// recommended returns a configuration of infra/cdn with the addresses and paths of a test.
func recommended(t testing.TB, name string, changes map[string]string) string {
	t.Helper()
	return adapt(t, published(t, "cdn", name), changes)
}

// published returns a configuration file from a directory of infra.
func published(t testing.TB, directory, name string) string {
	t.Helper()
	text, err := os.ReadFile(harness.Path(t, "infra", directory, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// adapt replaces the addresses and paths in a configuration. It stops the test if one is missing,
// so that no proxy starts with those of the documentation.
func adapt(t testing.TB, config string, changes map[string]string) string {
	t.Helper()
	for from, to := range changes {
		if !strings.Contains(config, from) {
			t.Fatalf("front: no %q in\n%s", from, config)
		}
		config = strings.ReplaceAll(config, from, to)
	}
	return config
}
