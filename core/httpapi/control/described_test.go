package control

import (
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// TestEachRouteIsDescribed compares the routing table with docs/openapi.yaml. That the description
// is true is tested in cmd/ursula/server.
func TestEachRouteIsDescribed(t *testing.T) {
	spec, err := openapi3.NewLoader().LoadFromFile("../../../docs/openapi.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range routes() {
		path := spec.Paths.Find(Root + r.pattern)
		if path == nil || path.GetOperation(r.method) == nil {
			t.Errorf("%s %s is not described", r.method, Root+r.pattern)
		}
	}
}
