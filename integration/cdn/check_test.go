package cdn

import (
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"ursula/integration/front"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// TestCheck runs `ursula check` through each published proxy. The command would not trust their
// certificates, so a further hop begins TLS.
func TestCheck(t *testing.T) {
	testtier.In(t, testtier.Proxies, testtier.Clients)
	t.Parallel()
	for _, example := range examples() {
		t.Run(example.name, func(t *testing.T) {
			harness.Parallel(t)
			server := harness.Start(t, harness.Config{Args: []string{"--compress-sse"}})
			proxy, err := url.Parse(example.start(t, harness.Address(t, "127.0.0.1"), front.Single(server)))
			if err != nil {
				t.Fatal(err)
			}
			transport := newVisitor(t, true).transport
			transport.DisableCompression = true
			hop := httptest.NewServer(&httputil.ReverseProxy{
				Rewrite: func(r *httputil.ProxyRequest) {
					r.SetURL(proxy)
					if r.Out.Header.Get("Origin") != "" {
						r.Out.Header.Set("Origin", proxy.String())
					}
				},
				Transport: transport, FlushInterval: -1,
			})
			defer hop.Close()
			output, err := harness.TryCommand(t.Context(), nil, "check", "--idle=0", "--timeout=1m", hop.URL)
			if err != nil || strings.Contains(output, "\nwarn ") {
				t.Errorf("%v\n%s", err, output)
			}
		})
	}
}
