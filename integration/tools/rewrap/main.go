// Command rewrap keeps the comments of Go files within 100 columns, counting a tab as four.
//
// Usage:
//
//	rewrap [-w] FILE...
//
// It lists the comments that are too wide, and then exits with 1. With -w, it first rewraps the
// paragraphs and list items that have such a line. A comment after code must be shortened or moved
// by hand. Code blocks, directives, the output of examples and single words may have any width.
package main

import (
	"flag"
	"fmt"
	"os"
)

func main() {
	write := flag.Bool("w", false, "rewrap the files in place")
	flag.Parse()
	status := 0
	for _, path := range flag.Args() {
		wide, err := process(path, *write)
		if err != nil {
			fmt.Fprintln(os.Stderr, "rewrap:", err)
			os.Exit(2)
		}
		for _, line := range wide {
			fmt.Printf("%s:%d: comment exceeds %d columns\n", path, line, maxWidth)
			status = 1
		}
	}
	os.Exit(status)
}

// process returns the numbers of a file's lines whose comments are still too wide.
func process(path string, write bool) ([]int, error) {
	source, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	lines := parse(string(source))
	if write {
		if wrapped := rewrap(lines); wrapped != string(source) {
			lines, err = parse(wrapped), os.WriteFile(path, []byte(wrapped), 0o644)
		}
	}
	return tooWide(lines), err
}
