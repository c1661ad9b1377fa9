package replay

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// figure is a value in a report, as package infra/bench reads it.
type figure struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
	Unit  string  `json:"unit"`
}

// record prints figures, and saves them as a report. Further rounds of a run need a suffix, such as
// ".2".
func record(b *testing.B, run, target string, figures ...figure) {
	b.Helper()
	var words []string
	for _, f := range figures {
		words = append(words, strings.TrimSpace(fmt.Sprintf("%s %.4g %s", f.Name, f.Value, f.Unit)))
	}
	fmt.Printf("  %-26s %s\n", run+", "+target, strings.Join(words, ", "))
	report, err := json.Marshal(map[string]any{"results": []any{map[string]any{"target": target, "figures": figures}}})
	check(b, err)
	check(b, os.WriteFile(reportPath(b, run, target)+".json", report, 0o644))
}

func reportPath(b *testing.B, run, target string) string {
	return filepath.Join(setting(b, "REPLAY_REPORTS"), "replay-"+run+"."+target)
}

// setting returns a variable that integration/bench/parts.sh sets.
func setting(b *testing.B, name string) string {
	b.Helper()
	value := os.Getenv(name)
	if value == "" {
		b.Fatalf("%s is not set: run make bench PARTS=replay", name)
	}
	return value
}

// selected reports whether BENCH_VARIANTS asks for a kind of server.
func selected(variant string) bool {
	variants := strings.Fields(os.Getenv("BENCH_VARIANTS"))
	return len(variants) == 0 || slices.Contains(variants, variant)
}

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
