package policy

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// emptyValues returns an error for each empty value in the TOML tables of one kind, such as
// "allow". It needs the file decoded as a map, because a struct cannot distinguish an empty value
// from an omitted key, which means "no restriction".
func emptyValues(file map[string]any, kind string) (problems []error) {
	for _, name := range slices.Sorted(maps.Keys(file)) {
		if !strings.EqualFold(name, kind) { // the decoder ignores case
			continue
		}
		tables, isArray := file[name].([]any)
		if !isArray {
			tables = []any{file[name]}
		}
		for i, item := range tables {
			table, _ := item.(map[string]any)
			for _, key := range slices.Sorted(maps.Keys(table)) {
				if hasEmpty(table[key]) {
					problems = append(problems, fmt.Errorf("[[%s]] %d: %s has an empty value: fill it in, or omit the key", kind, i+1, key))
				}
			}
		}
	}
	return problems
}

// hasEmpty reports whether a TOML value is, or contains, an empty string or table. An empty array
// is allowed, because it grants nothing.
func hasEmpty(value any) bool {
	switch v := value.(type) {
	case []any:
		return slices.ContainsFunc(v, hasEmpty)
	case map[string]any:
		return len(v) == 0 || slices.ContainsFunc(slices.Collect(maps.Values(v)), hasEmpty)
	}
	return value == nil || value == ""
}
