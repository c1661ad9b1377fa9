package server

import (
	"net/http"
	"strings"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/integration/lib/certificate"
)

// Each request has a new connection, so that the appends reach the event loop of the fast front.
func TestAServerWithoutAuthenticationRefusesForeignPagesAndHosts(t *testing.T) {
	t.Parallel()
	const foreign = "other.example:4437"
	for name, tune := range map[string]func(*config.Config){
		"fast":     func(*config.Config) {},
		"standard": func(c *config.Config) { c.HTTPFront = config.HTTPStandard },
		"insecure": func(c *config.Config) { c.Access.Insecure = true },
	} {
		t.Run(name, func(t *testing.T) {
			c := plain(t)
			c.PublicURL, c.TrustedProxies = "https://Bücher.example", "127.0.0.1"
			tune(&c)
			url, appended := run(t, c)[0].url+"s", ""
			ask(t, http.DefaultClient, http.MethodPut, url, "")
			for _, row := range []struct{ host, header, value, flag string }{
				{"localhost:4437", "Origin", "http://127.0.0.1:3000", ""},
				{"xn--bcher-kva.example", "Origin", "https://xn--bcher-kva.example", ""},
				{"localhost:4437", "X-Forwarded-Host", foreign, ""},
				{"localhost:4437", "Origin", "https://other.example", "--cors-origin"},
				{foreign, "Sec-Fetch-Site", "same-origin", "--public-url"},
				{foreign, "X-Forwarded-Host", "localhost", "--public-url"},
			} {
				refused := row.flag != "" && (row.host != foreign || !c.Access.Insecure)
				if !refused {
					appended += "x"
				}
				for method, body := range map[string]string{http.MethodPost: "x", http.MethodGet: ""} {
					r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
					if err != nil {
						t.Fatal(err)
					}
					r.Host, r.Header = row.host, http.Header{"Content-Type": {"text/plain"}, row.header: {row.value}}
					response, err := speaking(t, 1, nil).Do(r)
					if err != nil {
						t.Fatal(err)
					}
					got := text(t, response)
					response.Body.Close()
					if refused && (response.StatusCode != http.StatusForbidden || !strings.Contains(got, row.flag)) || !refused && response.StatusCode >= 300 {
						t.Errorf("%s %+v: %s %s", method, row, response.Status, got)
					}
				}
			}
			if got := text(t, ask(t, http.DefaultClient, http.MethodGet, url, "")); got != appended {
				t.Errorf("the stream has %q, want %q", got, appended)
			}
		})
	}
}

func TestTheNamesOfTheCertificateAreOwnHosts(t *testing.T) {
	t.Parallel()
	c := plain(t)
	path, trust := certificate.Write(t, t.TempDir(), "dev.example")
	c.TLS.Cert, c.TLS.Key = path, path
	url := strings.Replace(run(t, c)[0].url, "http://", "https://", 1) + "missing"
	for host, want := range map[string]int{"dev.example:4437": http.StatusNotFound, "other.example:4437": http.StatusForbidden} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Host = host
		response, err := speaking(t, 2, trust).Do(r)
		if err != nil {
			t.Fatal(err)
		}
		if response.Body.Close(); response.StatusCode != want {
			t.Errorf("%s: %s, want %d", host, response.Status, want)
		}
	}
}
