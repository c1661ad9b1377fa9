package main

import (
	"cmp"
	"slices"
	"strings"
	"testing"
)

func TestRewrap(t *testing.T) {
	expand := strings.NewReplacer("@", strings.Repeat("é", 90)).Replace
	for name, c := range map[string]struct {
		source, want string // an empty want means unchanged
		wide         []int
	}{
		"100 columns":  {source: "// @ 123456\n// a\n// b"},
		"101 columns":  {source: "// @ 1234567\n// a\n//\n// b\n// c", want: "// @\n// 1234567 a\n//\n// b\n// c"},
		"a tab":        {source: "\t// @ 123", want: "\t// @\n\t// 123"},
		"list items":   {source: "// a:\n//   - @ 123\n//     b\n//   - c", want: "// a:\n//   - @\n//     123 b\n//   - c"},
		"a number":     {source: "//  1. @ is 2. So", want: "//  1. @\n//     is 2. So"},
		"a code block": {source: "//\t@ @"},
		"a directive":  {source: "//go:generate @ @"},
		"one word":     {source: "// @@"},
		"a string":     {source: "var s = `\n// @ @\n`"},
		"output":       {source: "// Output:\n// @ @\n}\n// @ @", want: "// Output:\n// @ @\n}\n// @\n// @"},
		"after code":   {source: "// a\nvar x int // @ b", wide: []int{2}},
	} {
		got := rewrap(parse(expand(c.source)))
		if want := expand(cmp.Or(c.want, c.source)); got != want {
			t.Errorf("%s: got\n%s\nwant\n%s", name, got, want)
		}
		if wide := tooWide(parse(got)); !slices.Equal(wide, c.wide) {
			t.Errorf("%s: lines %v are too wide, want %v", name, wide, c.wide)
		}
	}
}
