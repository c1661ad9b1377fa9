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

// maxAlternatives limits how many rules one TOML table may expand to. A table with arrays of
// alternatives becomes one rule for each combination.
const maxAlternatives = 1000

// Lists names the TOML keys whose value may be either a string or an array of strings.
type Lists struct {
	// Items lists the keys that decode into a slice; a single string counts as an array of one
	// item.
	Items []string
	// Alternatives lists the keys that decode into a string; an array yields one copy of the TOML
	// table per item.
	Alternatives []string
}

// Numbers lets error messages refer to a rule by its number in the file, such as the third
// [[allow]]. The rule's index after decoding does not give that number, because DecodeLists may
// expand one TOML table into several rules. Numbers["allow"][i] is the number of the [[allow]]
// table from which the decoded rule i came.
type Numbers map[string][]int

// Of returns a rule's number for error messages, such as 3 for the third [[allow]] in the file.
// kind is the name of the TOML table, such as "allow". i is the rule's index after decoding.
func (n Numbers) Of(kind string, i int) int {
	if i < len(n[kind]) {
		return n[kind][i]
	}
	return i + 1
}

// DecodeLists decodes a file that consists of arrays of TOML tables, such as [[allow]]. Unlike
// Decode, it lets the keys named in lists have either a string or an array as their value.
//
// The TOML library accepts only one type for each key. So DecodeLists converts the values to that
// type, and decodes the converted text. The line numbers of that text do not match the user's file,
// so errors then name the TOML table instead of the line.
func DecodeLists[T any](raw []byte, lists Lists) (file T, numbers Numbers, err error) {
	plainErr := Decode(raw, &file)
	if plainErr == nil {
		return file, nil, nil
	}
	var written map[string][]map[string]any
	if err := Decode(raw, &written); err != nil {
		// Report a TOML syntax error if there is one.
		return file, nil, cmp.Or(Decode(raw, new(map[string]any)), plainErr)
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

// withoutLine removes the line number from an error of Decode. It is for errors in a TOML table
// that Lists.rewrite produced, whose line numbers do not match the user's file.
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

// rewrite converts the values in a TOML table to the types that the decoder expects. It returns the
// resulting tables, and reports whether it changed anything.
//   - If a key in l.Items has a single string, the string becomes an array of one item.
//   - If a key in l.Alternatives has an array, the table becomes several tables, each with one item
//     of the array.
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
		case len(items) == 0 || slices.Contains(items, ""):
			// An empty value counts as unset, so the rule would match everyone.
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

// combine copies each of the tables once for each of the values, and sets the key to that value in
// the copy. It returns all copies.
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
