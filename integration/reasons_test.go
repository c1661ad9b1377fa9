package integration

import (
	"os"
	"regexp"
	"testing"
)

// TestReasonsOfA503ReachClients finds a reason that is added to store.ErrUnavailable by formatting,
// where only the log gets it.
func TestReasonsOfA503ReachClients(t *testing.T) {
	formatted := regexp.MustCompile(`Errorf\("%w:? [a-zA-Z][^\n]*",\s+store\.ErrUnavailable\b`)
	for _, file := range sourceTree(t) {
		if file.test {
			continue
		}
		source, err := os.ReadFile("../" + file.path)
		if err != nil {
			t.Fatal(err)
		}
		for _, call := range formatted.FindAll(source, -1) {
			t.Errorf("%s has %s: use store.Unavailable", file.path, call)
		}
	}
}
