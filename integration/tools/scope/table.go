package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// Three rows of the table are not suites.
const (
	// everythingRow has the files that can affect any test.
	everythingRow = "everything"
	// interfaceRow has the server's settings, routes and formats. Suites name it among their
	// inputs.
	interfaceRow = "interface"
	// alwaysRow has the files that the stages which always run cover.
	alwaysRow = "always"
)

// table is the content of .ci/inputs.
type table struct {
	suites []string            // in the order of the file
	inputs map[string][]string // by row: files, and folders that end with a slash
}

func readTable(path string) (table, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return table{}, err
	}
	t, err := parseTable(string(text))
	if err != nil {
		return table{}, fmt.Errorf("%s: %w", path, err)
	}
	return t, nil
}

// parseTable reads lines of a name and its inputs. An indented line continues the row above.
func parseTable(text string) (table, error) {
	t := table{inputs: map[string][]string{}}
	var row string
	for line := range strings.Lines(text) {
		content, _, _ := strings.Cut(line, "#")
		words := strings.Fields(content)
		if len(words) == 0 {
			continue
		}
		if !strings.HasPrefix(content, " ") {
			row, words = words[0], words[1:]
			if err := t.addRow(row); err != nil {
				return t, err
			}
		}
		if row == "" {
			return t, fmt.Errorf("the line %q continues no row", strings.TrimSpace(line))
		}
		t.inputs[row] = append(t.inputs[row], words...)
	}
	return t, nil
}

func (t *table) addRow(name string) error {
	if _, exists := t.inputs[name]; exists {
		return fmt.Errorf("the row %s is given twice", name)
	}
	if name != everythingRow && name != interfaceRow && name != alwaysRow {
		t.suites = append(t.suites, name)
	}
	return nil
}

// isInput reports whether a row has a file.
func (t *table) isInput(row, file string) bool {
	return slices.ContainsFunc(t.inputs[row], func(input string) bool {
		switch {
		case input == interfaceRow && row != interfaceRow:
			return t.isInput(interfaceRow, file)
		case strings.HasSuffix(input, "/"):
			return strings.HasPrefix(file, input)
		}
		return file == input
	})
}

// knows reports whether any row has a file.
func (t *table) knows(file string) bool {
	for row := range t.inputs {
		if t.isInput(row, file) {
			return true
		}
	}
	return false
}
