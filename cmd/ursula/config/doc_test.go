package config

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the table of keys in the manual")

// TestDocumentListsEveryKey compares the table of keys in the manual with the code.
// With -rewrite, as in make docs, it regenerates the table.
func TestDocumentListsEveryKey(t *testing.T) {
	const page = "../../../docs/reference/configuration.md"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	span := regexp.MustCompile(`(?m)^\| key \| environment \|.*\n(\|.*\n)*`).FindIndex(text)
	if span == nil {
		t.Fatal("docs/reference/configuration.md has no table of keys")
	}
	want := string(text[:span[0]]) + table() + string(text[span[1]:])
	if want == string(text) {
		return
	}
	if !*rewrite {
		t.Fatal("the table of keys in docs/reference/configuration.md differs from the code; run make docs")
	}
	if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
		t.Fatal(err)
	}
}

func table() string {
	var b strings.Builder
	b.WriteString("| key | environment | kind | default | what it is |\n|---|---|---|---|---|\n")
	shown := Default()
	for _, k := range keys() {
		v := k.value(&shown)
		text := "`" + v.String() + "`"
		if v.String() == "" {
			text = "empty"
		}
		fmt.Fprintf(&b, "| `%s` | `%s` | %s | %s | %s |\n", k.name, k.env(), v.Type(), text, k.usage)
	}
	return b.String()
}
