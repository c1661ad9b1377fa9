package front

import (
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"ursula/integration/lib/testtier"
)

const _ = testtier.Processes

// TestProxiesSpeakHTTP2 wants what is behind them, by HTTP/2.
func TestProxiesSpeakHTTP2(t *testing.T) {
	testtier.In(t, testtier.Proxies)
	behind := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, r.Proto+" "+r.URL.Path)
	}))
	t.Cleanup(behind.Close)
	for name, proxy := range map[string]func(testing.TB, string) string{"nginx": Nginx, "haproxy": HAProxy} {
		t.Run(name, func(t *testing.T) {
			transport := &http.Transport{ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
			defer transport.CloseIdleConnections()
			response, err := (&http.Client{Transport: transport}).Get(proxy(t, behind.URL) + "/path")
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			body, err := io.ReadAll(response.Body)
			if response.ProtoMajor != 2 || string(body) != "HTTP/1.1 /path" || err != nil {
				t.Errorf("%s: %q, %v", response.Proto, body, err)
			}
		})
	}
}
