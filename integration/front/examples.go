package front

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/certificate"
	"ursula/integration/harness"
)

// ExampleNginx starts nginx with the example and the rule on paths from the manual, in front of
// the server at an address, and returns its URL. It listens at an address of harness.Address.
func ExampleNginx(t testing.TB, listen, server string) string {
	t.Helper()
	site, rule := example(t, "upstream ursula"), example(t, "location ")
	return startAt(t, listen, "nginx", func(_, _, dir string) string {
		pem := filepath.Join(dir, "certificate.pem")
		return nginxAround(dir, adapt(t, site, map[string]string{
			"10.0.0.1:4437": server, "10.0.0.2:4437": server, "10.0.0.3:4437": server, "listen 443": rule + "listen " + listen,
			"/etc/nginx/streams.pem": pem, "/etc/nginx/streams.key": pem,
		}))
	}, "", nginxFlags)
}

// ExampleHAProxy starts HAProxy with the manual's rule on paths in the same way.
func ExampleHAProxy(t testing.TB, listen, server string) string {
	t.Helper()
	rules := example(t, "http-request deny") + "    http-request set-header X-Forwarded-Proto https\n"
	return startAt(t, listen, "haproxy", func(listen, target, dir string) string {
		return strings.Replace(haproxyConfig(listen, target, dir), "default_backend", rules+"    default_backend", 1)
	}, server, haproxyFlags)
}

// ExampleCaddy starts Caddy with the manual's example in the same way. It gets a certificate from the test, so that it
// asks no authority for one.
func ExampleCaddy(t testing.TB, listen, server string) string {
	t.Helper()
	dir := t.TempDir()
	pem, _ := certificate.Write(t, dir)
	host, port, _ := strings.Cut(listen, ":")
	site := adapt(t, example(t, "streams.example.com {"), map[string]string{
		"streams.example.com {":                       "https://:" + port + " {\n\tbind " + host + "\n\ttls " + pem + " " + pem,
		"10.0.0.1:4437 10.0.0.2:4437 10.0.0.3:4437 {": server + " {",
	})
	const global = "{\nadmin off\nauto_https off\nservers {\nprotocols h1 h2\n}\n}\n" // no HTTP/3: the UDP port is not reserved
	run(t, listen, "env", "-i", "HOME="+dir, find(t, "caddy"), "run", "--config", write(t, dir, "Caddyfile", global+site), "--adapter", "caddyfile")
	return "https://" + listen
}

// example returns the one code block of the manual that begins with a text.
func example(t testing.TB, beginning string) string {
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

// Varnish starts Varnish before the server at an address, with the configuration that
// docs/cdn.md gives to operators, and returns its URL. It listens at an address of
// harness.Address.
func Varnish(t testing.TB, listen, server string) string {
	t.Helper()
	host, port, _ := strings.Cut(server, ":")
	config := write(t, t.TempDir(), "varnish.vcl", recommended(t, "varnish.vcl", map[string]string{"127.0.0.1": host, "4437": port}))
	run(t, listen, find(t, "varnishd"), "-F", "-j", "none", "-n", filepath.Dir(config), "-a", listen, "-f", config,
		"-s", "malloc,64m", "-p", "timeout_idle=75")
	return "http://" + listen
}

// CachingNginx starts nginx in the same way.
func CachingNginx(t testing.TB, listen, server string) string {
	t.Helper()
	dir := t.TempDir()
	site := recommended(t, "nginx.conf", map[string]string{
		"listen 80": "listen " + listen, "127.0.0.1:4437": server, "/var/cache/nginx": t.TempDir(),
	})
	run(t, listen, append([]string{find(t, "nginx")}, nginxFlags(write(t, dir, "main.conf", nginxAround(dir, site)), dir)...)...)
	return "http://" + listen
}

// recommended returns a configuration of infra/cdn with the addresses and paths of a test.
func recommended(t testing.TB, name string, changes map[string]string) string {
	t.Helper()
	text, err := os.ReadFile(harness.Path(t, "infra", "cdn", name))
	if err != nil {
		t.Fatal(err)
	}
	return adapt(t, string(text), changes)
}

// adapt replaces the addresses and paths in a configuration. It stops the test if one is missing, so that no proxy starts with
// those of the documentation.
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
