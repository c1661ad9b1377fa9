package config

import (
	"fmt"
	"log/slog"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"ursula/cmd/ursula/coldstore"
	"ursula/core/base/quantity"
	"ursula/core/base/tomlfile"
)

// A value is a field of a Config that can be read and written as text. It is the
// pflag.Value of its flag, and prints itself as TOML.
type value interface {
	Set(text string) error
	String() string
	Type() string
	toml() string
}

// field is the value of a field of type T. It leaves the field alone when the text is wrong.
type field[T any] struct {
	target *T
	kind   string // shown in help and in the documentation
	bare   bool   // TOML writes it without quotes
	parse  func(string) (T, error)
	format func(T) string
}

func (f field[T]) Set(text string) error {
	v, err := f.parse(text)
	if err != nil {
		return err
	}
	*f.target = v
	return nil
}

func (f field[T]) String() string {
	if f.target == nil { // pflag asks a zero value for its text
		return ""
	}
	return f.format(*f.target)
}

func (f field[T]) Type() string { return f.kind }

func (f field[T]) toml() string {
	if f.bare {
		return f.String()
	}
	return strconv.Quote(f.String())
}

func textOf(p *string) value {
	same := func(s string) string { return s }
	parse := func(s string) (string, error) { return s, nil }
	return field[string]{target: p, kind: "text", parse: parse, format: same}
}

// peersOf is a list of id=host:port, written in the order of the ids.
func peersOf(p *Peers) value {
	return field[Peers]{target: p, kind: listKind, parse: parsePeers, format: func(p Peers) string { return string(p) }}
}

func intOf(p *int) value {
	return field[int]{target: p, kind: "number", bare: true, parse: parseInt, format: strconv.Itoa}
}

func boolOf(p *bool) value {
	return field[bool]{target: p, kind: "bool", bare: true, parse: parseBool, format: strconv.FormatBool}
}

func fractionOf(p *float64) value {
	return field[float64]{target: p, kind: "fraction", bare: true, parse: parseFraction, format: formatFraction}
}

// sampleOf is a fraction, or auto for SampleAuto.
func sampleOf(p *float64) value {
	return sample{field[float64]{target: p, kind: "fraction", parse: parseSample, format: formatSample}}
}

type sample struct{ field[float64] }

func (s sample) toml() string {
	s.bare = *s.target != SampleAuto
	return s.field.toml()
}

func durationOf(p *time.Duration) value {
	return field[time.Duration]{target: p, kind: "duration", parse: quantity.ParseDuration, format: quantity.FormatDuration}
}

func sizeOf(p *int64) value {
	return field[int64]{target: p, kind: "size", parse: quantity.ParseSize, format: quantity.FormatSize}
}

func levelOf(p *slog.Level) value {
	format := func(l slog.Level) string { return strings.ToLower(l.String()) }
	return field[slog.Level]{target: p, kind: "level", parse: parseLevel, format: format}
}

func oneOf[T ~string](p *T, allowed ...T) value {
	parse := func(s string) (T, error) {
		if !slices.Contains(allowed, T(s)) {
			return "", fmt.Errorf("%q is none of %s", s, list(allowed))
		}
		return T(s), nil
	}
	format := func(v T) string { return string(v) }
	return field[T]{target: p, kind: "choice", parse: parse, format: format}
}

func list[T ~string](words []T) string {
	texts := make([]string, len(words))
	for i, w := range words {
		texts[i] = string(w)
	}
	return strings.Join(texts, ", ")
}

// Sizes are counted in binary units.
const (
	kib int64 = 1 << (10 * (iota + 1))
	mib
	gib
)

func parseInt(s string) (int, error) {
	n, err := strconv.Atoi(s)
	if err != nil {
		return 0, fmt.Errorf("%q is not a whole number", s)
	}
	return n, nil
}

func parseBool(s string) (bool, error) {
	b, err := strconv.ParseBool(s)
	if err != nil {
		return false, fmt.Errorf("%q is neither true nor false", s)
	}
	return b, nil
}

func parseFraction(s string) (float64, error) {
	f, err := strconv.ParseFloat(s, 64)
	if err != nil || math.IsNaN(f) || math.IsInf(f, 0) {
		return 0, fmt.Errorf("%q is not a fraction such as 0.5", s)
	}
	return f, nil
}

func formatFraction(f float64) string {
	s := strconv.FormatFloat(f, 'f', -1, 64)
	if !strings.Contains(s, ".") {
		s += ".0" // TOML keeps apart 1 and 1.0; a fraction reads better as one
	}
	return s
}

func parseSample(s string) (float64, error) {
	if s == "auto" {
		return SampleAuto, nil
	}
	f, err := parseFraction(s)
	if err != nil || f == SampleAuto {
		return 0, fmt.Errorf("%q is neither auto nor a fraction between 0 and 1", s)
	}
	return f, nil
}

func formatSample(f float64) string {
	if f == SampleAuto {
		return "auto"
	}
	return formatFraction(f)
}

func parseLevel(s string) (slog.Level, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(s)); err != nil {
		return 0, fmt.Errorf("%q is none of debug, info, warn, error", s)
	}
	return l, nil
}

// listKind is the kind of the values that take several items.
const listKind = "list"

// listOf is a list, stored as its items with commas between them.
func listOf(p *string) value {
	return field[string]{target: p, kind: listKind, parse: parseList, format: func(s string) string { return s }}
}

// parseList accepts items separated by commas, or a TOML array, which flags and variables may also
// contain.
func parseList(text string) (string, error) {
	if isArray(text) {
		items, err := parseArray(text)
		if err == nil {
			text, err = joinItems(items)
		}
		if err != nil {
			return "", err
		}
	}
	return strings.Join(splitList(text), ","), nil
}

func isArray(text string) bool {
	return regexp.MustCompile(`^\s*\[\s*["'\]]`).MatchString(text) // [::1]:5437 is no array
}

func parseArray(text string) ([]any, error) {
	var file map[string]any
	err := tomlfile.Unmarshal([]byte("items = "+text), &file, maxFileItems)
	items, ok := file["items"].([]any)
	if err != nil || !ok {
		return nil, fmt.Errorf(`%.200q is not an array such as ["a", "b"]`, text)
	}
	return items, nil
}

// splitList returns the items between the commas of a text.
func splitList(text string) []string {
	var items []string
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// itemTexts returns the items of a TOML array of strings.
func itemTexts(items []any) ([]string, error) {
	texts := make([]string, len(items))
	for i, item := range items {
		text, ok := item.(string)
		if !ok {
			return nil, fmt.Errorf("item %d, %v, is not text in quotes", i+1, item)
		}
		texts[i] = text
	}
	return texts, nil
}

// joinItems converts a TOML array to items separated by commas.
func joinItems(items []any) (string, error) {
	texts, err := itemTexts(items)
	for i, text := range texts {
		if strings.Contains(text, ",") {
			return "", fmt.Errorf("item %d, %q, contains a comma: make it several items", i+1, text)
		}
	}
	return strings.Join(texts, ","), err
}

// listFlag is the flag of a list. It records the values that a repetition of the flag has replaced.
type listFlag struct {
	value
	given []string
}

func (f *listFlag) Set(text string) error {
	f.given = append(f.given, text)
	return f.value.Set(text)
}

// coldOf is the value of --cold. Both "" and "local" leave the store without a URL.
func coldOf(p *Cold) value {
	parse := func(text string) (Cold, error) {
		c := *p
		c.Store.URL, c.Local = text, text == coldstore.Local
		if c.Local {
			c.Store.URL = ""
		}
		return c, nil
	}
	format := func(c Cold) string {
		if c.Local {
			return c.Store.Name()
		}
		return c.Store.URL
	}
	return field[Cold]{target: p, kind: "text", parse: parse, format: format}
}

// emptyColdFlag reports whether the command line has --cold "", which is an older way to say
// --cold local. An empty variable or key in the file is the same as none.
func emptyColdFlag(flags *pflag.FlagSet) bool {
	flag := flags.Lookup("cold")
	return flag != nil && flag.Changed && flag.Value.String() == ""
}
