package message

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

var offsetCases = []struct{ in, with, without string }{
	{`{"headers":{"operation":"insert"}}`, `{"headers":{"operation":"insert","offset":"X"}}`, ""},
	{`{"a":[1,{"b":"}"}],"headers":{"control":"reset"},"z":1.0}`, `{"a":[1,{"b":"}"}],"headers":{"control":"reset","offset":"X"},"z":1.0}`, ""},
	{`{"headers":{"offset":{"a":1},"operation":"x"}}`, `{"headers":{"offset":"X","operation":"x"}}`, `{"headers":{"operation":"x"}}`},
	{`{"he\u0061ders":{"operation":"\"\\"}}`, `{"he\u0061ders":{"operation":"\"\\","offset":"X"}}`, ""},
	{`{"headers":1,"headers":{"control":""}}`, `{"headers":1,"headers":{"control":"","offset":"X"}}`, ""},
	{`{"headers":{"control":""},"headers":1}`, "", ""},
	{`{"headers":{"operation":1,"offset":"own"}}`, "", ""},
	{`{"headers":{}}`, "", ""},
	{`{"headers":["operation"]}`, "", ""},
	{`{"value":{"headers":{"operation":"insert"}}}`, "", ""},
	{`[{"headers":{"operation":"insert"}}]`, "", ""},
	{`"headers"`, "", ""},
	{`{}`, "", ""},
}

func TestOnlyStateMessagesGetAnOffset(t *testing.T) {
	for _, c := range offsetCases {
		if c.with == "" {
			c.with = c.in
		}
		if c.without == "" {
			c.without = c.in
		}
		with := AppendWithOffset(nil, []byte(c.in), []byte("X"))
		without, offset := AppendWithoutOffset(nil, with)
		if string(with) != c.with || string(without) != c.without || (string(offset) == `"X"`) != (c.with != c.in) {
			t.Errorf("%s: with the offset %s, without %s and %s", c.in, with, without, offset)
		}
	}
}

func TestMaxGrowth(t *testing.T) {
	smallest := []byte(`{"headers":{"control":""}}`)
	if grown := AppendWithOffset(nil, smallest, []byte(strings.Repeat("0", 33))); len(grown) > MaxGrowth*len(smallest) {
		t.Errorf("%d bytes grow to %d", len(smallest), len(grown))
	}
}

func FuzzOffsetMatchesDecoding(f *testing.F) {
	for _, c := range offsetCases {
		f.Add([]byte(c.in))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var compact bytes.Buffer
		var want, got any
		if json.Compact(&compact, text) != nil || json.Unmarshal(text, &want) != nil {
			AppendWithoutOffset(nil, text) // must not panic
			return
		}
		object, _ := want.(map[string]any)
		headers, _ := object["headers"].(map[string]any)
		_, operation := headers["operation"].(string)
		if _, control := headers["control"].(string); operation || control {
			headers["offset"] = "X"
		}
		with := AppendWithOffset(nil, compact.Bytes(), []byte("X"))
		if err := json.Unmarshal(with, &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s became %s: %v", text, with, err)
		}
	})
}
