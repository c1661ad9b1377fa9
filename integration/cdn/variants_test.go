package cdn

import (
	"net/http"
	"strings"
	"testing"

	"ursula/integration/front"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestEachOriginGetsItsOwnVariant reads a cacheable page that varies by several headers. nginx 1.22
// obeys only the last line of Vary.
func TestEachOriginGetsItsOwnVariant(t *testing.T) {
	testtier.In(t, testtier.Proxies)
	harness.Parallel(t)
	origins := []string{"https://a.example", "https://b.example"}
	server := harness.Start(t, harness.Config{Args: []string{"--cors-origin", strings.Join(origins, ",")}})
	newVisitor(t, false).expect(http.StatusCreated, http.MethodPut, server.URL()+wire.Root+"s", `"`+strings.Repeat("x", 5000)+`"`, wire.Closing())
	for _, proxy := range examples() {
		t.Run(proxy.name, func(t *testing.T) {
			v, root := newVisitor(t, false), proxy.start(t, harness.Address(t, "127.0.0.1"), front.Single(server))
			for i := range 4 {
				origin := origins[i%2]
				got := v.expect(http.StatusOK, http.MethodGet, root+wire.Root+"s?offset=-1", "", wire.Field{Name: "Origin", Value: origin}).Header
				if got.Get("Access-Control-Allow-Origin") != origin || len(got["Vary"]) != 1 {
					t.Errorf("%s got %v", origin, got)
				}
			}
		})
	}
}
