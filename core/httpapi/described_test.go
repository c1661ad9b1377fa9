package httpapi

import (
	"strings"
	"testing"

	"ursula/docs"
)

// TestEachPartIsDescribed compares the table of subresources with the paths in docs/openapi.yaml.
// That the description is true is tested in cmd/ursula/server.
func TestEachPartIsDescribed(t *testing.T) {
	for part := range New(Options{}).parts {
		if !strings.Contains(docs.OpenAPI, "/"+part+":\n") && !strings.Contains(docs.OpenAPI, "/"+part+"/{") {
			t.Errorf("%s is not described", part)
		}
	}
}
