package origins

import (
	"strings"
	"testing"
)

func TestNormalize(t *testing.T) {
	for text, want := range map[string]string{
		"HTTPS://App.Example.com:443/": "https://app.example.com", "http://localhost:80": "http://localhost",
		"http://a.example:443": "http://a.example:443", "http://a.example:08080": "http://a.example:8080",
		"https://bücher.example": "https://xn--bcher-kva.example", "http://[0:0::1]:3000": "http://[::1]:3000",
		"http://my_host": "http://my_host", "https://r3---x.example": "https://r3---x.example", "http://10.0.0.1": "http://10.0.0.1",
		"capacitor://localhost": "capacitor://localhost", "safari-web-extension://AB-12": "safari-web-extension://AB-12",
		"https://*.Example.com:443": "https://*.example.com", "http://*.localhost:3000": "http://*.localhost:3000",
		"https://*.me.github.io": "https://*.me.github.io",
	} {
		if got, err := Normalize(text); err != nil || got != want {
			t.Errorf("Normalize(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"": "not an origin", "null": "not an origin", "a.example": "not an origin", "*.a.example": "not an origin",
		"https://a.example/app": "not an origin", "http://localhost:*": "not an origin", "https://u:p@a.example": "user name",
		"https://a.example:70000": "above 65535", "https://*": "wildcard", "https://app-*.example.com": "wildcard",
		"https://*example.com": "wildcard", "https://*.*.example.com": "wildcard", "http://*.0.0.1": "IP address",
		"https://*.com": "anybody", "https://*.com.": "anybody", "https://*.co.uk": "anybody", "https://*.github.io": "anybody",
	} {
		if got, err := Normalize(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Normalize(%q) = %q, %v; want an error with %q", text, got, err, want)
		}
	}
}

func TestContains(t *testing.T) {
	set := NewSet("https://*.example.com", "http://*.test.example:8080", "https://Exact.example/", "https://*.com")
	for origin, want := range map[string]bool{
		"https://app.example.com": true, "https://a.b-1.example.com": true, "http://a.test.example:8080": true, "https://exact.example": true,
		"": false, "null": false, "https://example.com": false, "https://.example.com": false, "https://*.example.com": false,
		"https://otherexample.com": false, "https://app.example.com.other.example": false, "http://app.example.com": false,
		"https://app.example.com:8443": false, "http://a.test.example": false, "https://other.example/x.example.com": false,
		"https://a@b.example.com": false, "https://a.exact.example": false,
	} {
		if got := set.Contains(origin); got != want {
			t.Errorf("Contains(%q) = %v", origin, got)
		}
	}
}

func TestLoopbackPages(t *testing.T) {
	set := NewSet(Loopback)
	for origin, want := range map[string]bool{
		"http://localhost:3000": true, "https://localhost": true, "http://app.localhost:5173": true,
		"http://127.0.0.1:8080": true, "http://127.1.2.3": true, "http://[::1]:3000": true,
		"": false, "null": false, "loopback": false, "file://": false, "app://localhost": false, "http://192.0.2.7": false,
		"http://0.0.0.0:3000": false, "http://localhost.other.example": false, "http://127.0.0.1.other.example": false,
		"http://other.example/.localhost": false, "http://localhost:1@other.example": false,
	} {
		if got := set.Contains(origin); got != want {
			t.Errorf("%q: %t, want %t", origin, got, want)
		}
	}
}
