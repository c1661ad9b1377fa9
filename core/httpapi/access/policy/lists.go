package policy

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

// maxAlternatives limits how many rules one TOML table may expand to. A table with arrays of alternatives becomes one
// rule for each combination.
const maxAlternatives = 1000

// Lists says which keys of a file's tables take both a string and an array of strings.
type Lists struct {
	Items        []string // keys of slices: a string is an array of one item
	Alternatives []string // keys of strings: an array repeats the table for each item
}

// Numbers lets error messages refer to a TOML table by its position in the file, although one table may have been
// expanded into several. For each table name, it maps the index of a decoded table to that position.
type Numbers map[string][]int

// Of returns the number in the file, starting at 1, of the decoded table i.
func (n Numbers) Of(kind string, i int) int {
	if i < len(n[kind]) {
		return n[kind][i]
	}
	return i + 1
}

// DecodeLists is like Decode, for a file that consists of arrays of TOML tables. The keys that the lists argument names
// may each hold a string or an array. The TOML library accepts only one type for each key, so tables that use the other
// type are rewritten first. Errors in such a file name the table instead of the line.
func DecodeLists[T any](raw []byte, lists Lists) (file T, numbers Numbers, err error) {
	plainErr := Decode(raw, &file)
	if plainErr == nil {
		return file, nil, nil
	}
	var written map[string][]map[string]any
	if err := Decode(raw, &written); err != nil {
		return file, nil, cmp.Or(Decode(raw, new(map[string]any)), plainErr) // a syntax error comes first
	}
	var text []byte
	numbers, rewritten := Numbers{}, false
	var problems []error
	for _, kind := range slices.Sorted(maps.Keys(written)) {
		for i, table := range written[kind] {
			tables, changed, err := lists.rewrite(table)
			part, encodeErr := toml.Marshal(map[string]any{kind: tables})
			if err = errors.Join(err, encodeErr); err == nil {
				err = withoutLine(Decode(part, new(T)))
			}
			if err != nil {
				problems = append(problems, fmt.Errorf("[[%s]] %d: %w", kind, i+1, err))
			}
			text, rewritten = append(text, part...), rewritten || changed
			numbers[kind] = append(numbers[kind], slices.Repeat([]int{i + 1}, len(tables))...)
		}
	}
	if _, hasLine := errors.AsType[*toml.DecodeError](plainErr); !rewritten && (hasLine || len(problems) == 0) {
		return file, nil, plainErr
	}
	if len(problems) > 0 {
		return file, nil, errors.Join(problems...)
	}
	var all T
	err = Decode(text, &all)
	return all, numbers, err
}

// withoutLine removes the line from an error of Decode, because line numbers in a rewritten table do not match the
// file.
func withoutLine(err error) error {
	at, ok := errors.AsType[*toml.DecodeError](err)
	switch {
	case !ok:
		return err
	case len(at.Key()) > 0:
		return fmt.Errorf("%s: %w", strings.Join(at.Key(), "."), at)
	}
	return at
}

// rewrite converts a TOML table to the types that the decoder expects. It wraps a single string in an array for the
// keys in l.Items, and repeats the table for each array item of the keys in l.Alternatives. It also reports whether it
// changed anything.
func (l Lists) rewrite(table map[string]any) (tables []map[string]any, changed bool, err error) {
	for _, key := range l.Items {
		if item, ok := table[key].(string); ok {
			table[key], changed = []string{item}, true
		}
	}
	tables = append(tables, table)
	for _, key := range l.Alternatives {
		items, ok := table[key].([]any)
		switch {
		case !ok:
			continue
		case len(items) == 0 || slices.Contains(items, ""): // dropping the condition would admit everyone
			return nil, true, fmt.Errorf("%s: the array is empty or has an empty item", key)
		case table["shared"] == true:
			return nil, true, fmt.Errorf("%s: a shared limit takes one value, because each item would have a budget of its own", key)
		case len(tables)*len(items) > maxAlternatives:
			return nil, true, fmt.Errorf("%s: the arrays of the rule have more than %d combinations", key, maxAlternatives)
		}
		tables, changed = combine(tables, key, items), true
	}
	return tables, changed, nil
}

// combine returns a copy of each table for each value of a key.
func combine(tables []map[string]any, key string, values []any) (all []map[string]any) {
	for _, table := range tables {
		for _, value := range values {
			one := maps.Clone(table)
			one[key] = value
			all = append(all, one)
		}
	}
	return all
}
