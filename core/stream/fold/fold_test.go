package fold

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"ursula/integration/lib/testtier"
)

// client models MaterializedState, which replaces rows, or StreamDB, which merges them.
type client struct{ merges, resets bool }

type clientState struct {
	Rows        map[string]any
	Order       []string        // order of the rows' last writes, which StreamDB stores as _seq
	Types       map[string]bool // MaterializedState.types
	BeforeReset map[string]bool // types with a message before the last reset
}

func (c client) apply(t *testing.T, stored string) clientState {
	s := clientState{Rows: map[string]any{}, Types: map[string]bool{}}
	for line := range strings.Lines(stored) {
		var m struct {
			Type       string
			Key, Value any
			Headers    struct{ Operation, Control string }
		}
		if err := json.Unmarshal([]byte(strings.TrimSuffix(line, ",\n")), &m); err != nil {
			t.Fatal(line, err)
		}
		id := fmt.Sprint(m.Type, "/", m.Key) // StreamDB turns keys into strings
		if m.Headers.Control == "reset" {
			if s.BeforeReset = maps.Clone(s.Types); c.resets {
				s.Rows, s.Order = map[string]any{}, nil
			}
		}
		if m.Headers.Operation == "" {
			continue
		}
		s.Types[m.Type] = true
		s.Order = slices.DeleteFunc(s.Order, func(other string) bool { return other == id })
		if m.Headers.Operation == "delete" {
			delete(s.Rows, id)
			continue
		}
		if s.Order = append(s.Order, id); c.merges {
			m.Value = merge(s.Rows[id], m.Value)
		}
		s.Rows[id] = m.Value
	}
	s.Order = append([]string{}, s.Order...)
	return s
}

func merge(values ...any) any {
	merged := map[string]any{}
	for _, value := range values {
		object, _ := value.(map[string]any)
		maps.Copy(merged, object)
		array, _ := value.([]any)
		for i, element := range array {
			merged[strconv.Itoa(i)] = element
		}
	}
	return merged
}

func randomMessage(r *rand.Rand, n int) string {
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	switch r.IntN(40) {
	case 0, 1:
		return `{"headers":{"control":"` + pick("reset", "reset", "snapshot-start", "snapshot-end") + `"}}`
	case 2:
		return pick(`{"note":"\"headers\":{"}`, `{"type":"a","key":1,"value":{"x":0},"headers":{"operation":"insert"}}`)
	}
	var fields []string
	for range r.IntN(4) {
		fields = append(fields, fmt.Sprintf(`"%s":%d`, pick("x", "y", `\u0079`, "z", "0", "1"), n))
	}
	value := `"value":{` + strings.Join(fields, ",") + "},"
	if r.IntN(8) == 0 {
		value = pick("", `"value":null,`, `"value":"s",`, `"value":[],`, fmt.Sprintf(`"value":["],",{"x":[%d,1]}],`, n))
	}
	return fmt.Sprintf(`{"type":"%s","key":"%s",%s"headers":{"operation":"%s"}}`,
		pick("a", "a", "b"), pick("1", "2", `\u0032`, "3"), value, pick("insert", "update", "update", "upsert", "delete"))
}

func sourceOf(stored string) Source {
	return Source{Size: int64(len(stored)), Yield: func() {}, Read: func(dst []byte, at int64) error {
		copy(dst, stored[at:at+int64(len(dst))])
		return nil
	}}
}

func fold(t *testing.T, stored string) string {
	t.Helper()
	folded, err := Fold(sourceOf(stored), Limits{Bytes: 4 << 10, Fields: 100})
	if err != nil {
		t.Fatal(err)
	}
	return string(folded)
}

// The rows that were deleted need not fit into memory, and the result does not depend on the number
// of passes.
func TestOnlyTheResultIsLimited(t *testing.T) {
	for seed := range testtier.Seeds(30) {
		r := rand.New(rand.NewPCG(seed, 0))
		var history, deletes strings.Builder
		for n := range 1000 {
			if n%25 == 0 {
				history.WriteString(randomMessage(r, n) + ",\n")
			}
			history.WriteString(change("insert", strconv.Itoa(n), `{"x":1}`))
			deletes.WriteString(change("delete", strconv.Itoa(n), "null"))
		}
		stored := history.String() + `{"type":"t","key":7,"headers":{"operation":"insert"}}` + ",\n" + deletes.String()
		want, err := Fold(sourceOf(stored), Limits{MaxBytes, MaxFields})
		if got := fold(t, stored); err != nil || got != string(want) {
			t.Fatalf("seed %d: %v\n%swant\n%s", seed, err, got, want)
		}
	}
}

func TestADeleteStaysOnlyAfterAMessageForItsRow(t *testing.T) {
	last := change("insert", "last", "1")
	for key, row := range map[string]string{
		``: "undefined", `"key":7,`: "7", `"key":7.0,`: "7", `"key":-0,`: "0", `"key":1e21,`: "1e+21", `"key":1E-7,`: "1e-7",
		`"key":1e999,`: "Infinity", `"key":-1e999,`: "-Infinity", `"key":null,`: "null", `"key":true,`: "true", `"key":{"a":1},`: "[object Object]",
		`"key":[1,["a]",[]],null,{"b":[2]}],`: "1,a],,,[object Object]", `"key":"k","headers":{},`: "k",
	} {
		operation := map[bool]string{false: "insert", true: "merge"}[row == "k"]
		odd := `{"type":"t",` + key + `"value":{},"headers":{"operation":"` + operation + `"}}` + ",\n"
		own, other := change("delete", row, "null"), change("delete", "other", "null")
		if got := fold(t, odd+own+other+last); got != odd+own+last {
			t.Errorf("after %s:\n%s", key, got)
		}
		for _, kind := range []string{`"u"`, `["t"]`} {
			if odd := strings.Replace(odd, `"t"`, kind, 1); fold(t, odd+own+last) != odd+last {
				t.Errorf("%sof another type keeps a delete", odd)
			}
		}
	}
}

// A history is folded again and again. After each message, the last fold and the rest give every
// client what the history does.
func TestClientsGetTheStateOfTheWholeHistory(t *testing.T) {
	testtier.Slow(t)
	for seed := range testtier.Seeds(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		var history, folded, rest string
		for n := range 60 {
			text := randomMessage(r, n)
			history += text + ",\n"
			if rest += text + []string{",\n", " ,\n"}[r.IntN(2)]; r.IntN(6) == 0 {
				folded, rest = fold(t, folded+rest), ""
				wantSubsequence(t, folded, history)
			}
			for _, c := range []client{{false, false}, {false, true}, {true, false}, {true, true}} {
				if got, want := c.apply(t, folded+rest), c.apply(t, history); !reflect.DeepEqual(got, want) {
					t.Fatalf("seed %d, %+v:\n%v\nwant\n%v\nfrom\n%s%s\nand\n%s", seed, c, got, want, folded, rest, history)
				}
			}
		}
	}
}

func wantSubsequence(t *testing.T, folded, history string) {
	t.Helper()
	for line := range strings.Lines(folded) {
		var found bool
		if _, history, found = strings.Cut(history, line); !found {
			t.Fatalf("%q is new, or out of order", line)
		}
	}
}

func change(operation, key, value string) string {
	return fmt.Sprintf(`{"type":"t","key":"%s","value":%s,"headers":{"operation":"%s"}}`+",\n", key, value, operation)
}

func TestWhatIsKept(t *testing.T) {
	const reset = `{"headers":{"control":"reset"}}` + ",\n"
	a, b, gone := change("insert", "a", `{"x":1,"y":1}`), change("insert", "b", `{"x":1}`), change("delete", "a", "null")
	x, y := change("update", "a", `{"x":2}`), change("upsert", "a", `{"y":2}`)
	high, low := change("insert", `\ud800`, "1"), change("insert", `\udc00`, "1")
	for name, test := range map[string]struct{ history, want string }{
		"a partial update keeps the insert":   {a + x + x, a + x},
		"several updates overwrite an insert": {a + x + b + y, x + b + y},
		"a deleted row leaves nothing":        {a + x + gone + b, b},
		"the last message of a type stays":    {b + a + gone, b + gone},
		"a reset deletes no row":              {b + reset + a + reset, b + a + reset},
		"a row before a reset stays deleted":  {a + reset + gone + b, a + reset + gone + b},
		"other messages stay":                 {"1,\n" + x + "1,\n" + x, "1,\n1,\n" + x},
		"unpaired surrogates differ":          {high + low, high + low},
		"escapes do not matter":               {change("insert", `\ud83d\ude00\n`, "1") + change("insert", `😀\u000a`, "2"), change("insert", `😀\u000a`, "2")},
		"many updates need little memory":     {strings.Repeat(a, 1000), a},
	} {
		if got := fold(t, test.history); got != test.want {
			t.Errorf("%s:\n%swant\n%s", name, got, test.want)
		}
	}
}

func TestLimits(t *testing.T) {
	two := change("insert", "a", `{"x":1}`) + change("insert", "b", `{"x":1}`)
	for _, test := range []struct {
		limits Limits
		stored string
		want   error
	}{
		{Limits{len(two), 2}, two + two + two, nil},
		{Limits{len(two) - 1, 2}, two, ErrTooLarge},
		{Limits{len(two), 1}, two, ErrTooLarge},
		{Limits{10, 1}, strings.Repeat("1", 100) + ",\n", ErrTooLarge},
	} {
		if _, err := Fold(sourceOf(test.stored), test.limits); !errors.Is(err, test.want) {
			t.Errorf("%+v: %v, want %v", test.limits, err, test.want)
		}
	}
}

func TestHasChange(t *testing.T) {
	for stored, want := range map[string]bool{
		"1,\n" + change("update", "a", "1"):                             true,
		`{"type":"t","key":1,"headers":{"operation":"insert"}}` + ",\n": true,
		`{"key":"a","headers":{"operation":"insert"}}` + ",\n":          false,
		`{"type":"t","key":"a","operation":"insert"}` + ",\n":           false,
		`{"headers":{"control":"reset"}}` + ",\n":                       false,
	} {
		if HasChange([]byte(stored)) != want {
			t.Errorf("%s: want %v", stored, want)
		}
	}
}

func BenchmarkFold(b *testing.B) {
	var stored []byte
	for n := range 100_000 {
		stored = append(stored, change("update", strconv.Itoa(n%1000), fmt.Sprintf(`{"id":%d,"name":"some text","n":%d}`, n%1000, n))...)
	}
	b.SetBytes(int64(len(stored)))
	source := sourceOf(string(stored))
	for b.Loop() {
		if _, err := Fold(source, Limits{MaxBytes, MaxFields}); err != nil {
			b.Fatal(err)
		}
	}
}
