package server

import (
	"strings"
	"testing"
)

func TestAnEdgesBannerHasTheSchemeOfItsPort(t *testing.T) {
	for file, want := range map[string]string{"": "http://edge:4437/", "tls.pem": "https://edge:4437/"} {
		e := edge{Server: &Server{address: "edge:4437"}}
		e.config.TLS.Cert, e.config.TLS.Key = file, file
		var banner strings.Builder
		e.greet(&banner)
		if text := banner.String(); !strings.Contains(text, "  streams  "+want+"v1/stream/\n") || !strings.Contains(text, "  server   "+strings.TrimSuffix(want, "/")+" ") {
			t.Errorf("%q lacks %q", &banner, want)
		}
	}
}
