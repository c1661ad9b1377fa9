package config

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the tables of keys in the manual")

// TestDocumentListsEveryKey compares the tables of keys in the manual with the code.
// With -rewrite, as in make docs, it regenerates them.
func TestDocumentListsEveryKey(t *testing.T) {
	const page = "../../../docs/reference/configuration.md"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	span := regexp.MustCompile(`(?m)^(### .*\n\n\| key \| kind \|.*\n(\|.*\n)*\n)+`).FindIndex(text)
	if span == nil {
		t.Fatal("docs/reference/configuration.md has no table of keys")
	}
	want := string(text[:span[0]]) + tables() + string(text[span[1]:])
	if want == string(text) {
		return
	}
	if !*rewrite {
		t.Fatal("the tables of keys in docs/reference/configuration.md differ from the code; run make docs")
	}
	if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
		t.Fatal(err)
	}
}

// tables returns one section for each group, as in the help.
func tables() string {
	var b strings.Builder
	shown := Default()
	for _, g := range groups() {
		if g.title == hiddenGroup {
			continue
		}
		fmt.Fprintf(&b, "### %s\n\n| key | kind | default | what it is |\n|---|---|---|---|\n", g.title)
		for _, k := range g.keys {
			v := k.value(&shown)
			text := "`" + v.String() + "`"
			if v.String() == "" {
				text = "empty"
			}
			fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", k.name, v.Type(), text, k.usage)
		}
		b.WriteString("\n")
	}
	return b.String()
}
