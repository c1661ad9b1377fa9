package policy

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pelletier/go-toml/v2"

	"ursula/core/base/textfile"
	"ursula/core/base/tomlfile"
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
// tomlfile.Decode, it lets the keys named in lists have either a string or an array as their value.
//
// The TOML library accepts only one type for each key. So DecodeLists converts the values to that
// type, and decodes the converted text. The line numbers of that text do not match the user's file,
// so errors then name the TOML table instead of the line.
func DecodeLists[T any](raw []byte, lists Lists) (T, Numbers, error) {
	file, numbers, err := decodeLists[T](raw, lists)
	return file, numbers, textfile.AbbreviateError(err)
}

func decodeLists[T any](raw []byte, lists Lists) (file T, numbers Numbers, err error) {
	plainErr := tomlfile.Decode(raw, &file)
	if plainErr == nil || errors.Is(plainErr, tomlfile.ErrUnknownKey) {
		return file, nil, plainErr
	}
	var written map[string][]map[string]any
	if err := tomlfile.Decode(raw, &written); err != nil {
		// Report a TOML syntax error if there is one.
		return file, nil, cmp.Or(tomlfile.Decode(raw, new(map[string]any)), plainErr)
	}
	var text []byte
	numbers, rewritten := Numbers{}, false
	var mistakes problems
	for _, kind := range slices.Sorted(maps.Keys(written)) {
		for i, table := range written[kind] {
			if mistakes.full() {
				break
			}
			tables, changed, err := lists.rewrite(table)
			part, encodeErr := encodeTables(kind, tables, textfile.MaxSize-len(text))
			if errors.Is(encodeErr, textfile.ErrTooLarge) {
				return file, nil, afterExpansion(encodeErr)
			}
			if err = errors.Join(err, encodeErr); err == nil {
				err = withoutLine(tomlfile.Decode(part, new(T)))
			}
			if err != nil {
				mistakes.add(fmt.Errorf("[[%s]] %d: %w", kind, i+1, err))
			}
			text, rewritten = append(text, part...), rewritten || changed
			numbers[kind] = append(numbers[kind], slices.Repeat([]int{i + 1}, len(tables))...)
		}
	}
	if _, hasLine := errors.AsType[*tomlfile.Error](plainErr); !rewritten && (hasLine || mistakes.err() == nil) {
		return file, nil, plainErr
	}
	if err := mistakes.err(); err != nil {
		return file, nil, err
	}
	var all T
	if err := tomlfile.Decode(text, &all); err != nil {
		return file, nil, afterExpansion(withoutLine(err))
	}
	return all, numbers, nil
}

// encodeTables returns an array of TOML tables, or textfile.ErrTooLarge as soon as it exceeds room
// bytes.
func encodeTables(kind string, tables []map[string]any, room int) (text []byte, err error) {
	for _, table := range tables {
		one, err := toml.Marshal(map[string]any{kind: []map[string]any{table}})
		if err != nil {
			return nil, err
		}
		if len(text)+len(one) > room {
			return nil, textfile.ErrTooLarge
		}
		text = append(text, one...)
	}
	return text, nil
}

func afterExpansion(err error) error {
	return fmt.Errorf("once arrays of alternatives are expanded to one rule for each combination, %w", err)
}

// withoutLine removes the line number from an error of tomlfile.Decode. It is for errors in a TOML
// table that Lists.rewrite produced, whose line numbers do not match the user's file.
func withoutLine(err error) error {
	if at, ok := errors.AsType[*tomlfile.Error](err); ok {
		return at.WithoutLine()
	}
	return err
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
