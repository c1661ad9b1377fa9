package tomlfile

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/pelletier/go-toml/v2"
)

func numbered(format string, count int) string {
	var text strings.Builder
	for i := range count {
		fmt.Fprintf(&text, format, i)
	}
	return text.String()
}

func TestLimits(t *testing.T) {
	nested := func(depth int) string { return strings.Repeat("[", depth) + strings.Repeat("]", depth) }
	long := strings.Repeat("k", 600)
	for _, row := range []struct{ text, refusal string }{
		{"a = " + nested(maxDepth), ""},
		{"\na = " + nested(maxDepth+1), "line 2: arrays and tables are nested"},
		{"a = " + strings.Repeat("{a=", 100), "nested"},
		{long + "." + long + " = 1", "key is longer"},
		{"[a" + strings.Repeat(".a", 600) + "]", "key is longer"},
		{"[" + long + "]\n" + long + " = 1", "key is longer"},
		{long + " = [{" + long + " = 1}]", "key is longer"},
		{"a = {" + long + "1 = 1, " + long + "2 = 2}\n" + long + " = 3", ""},
		{numbered("k%d = 1\n", maxTableKeys), ""},
		{numbered("k%d = 1\n", maxTableKeys+1), "500 keys"},
		{"a = {" + numbered("k%d = 1, ", maxTableKeys+1), "500 keys"},
		{numbered("[t%d]\n", maxHeaders+1), "table headers"},
		{numbered("[[t]]\nk = %d\n[t.inner]\n", 150), ""},
		{strings.Repeat("[[t]]\n", 501), "array items"},
		{"a = [" + strings.Repeat("1,", 2000) + "]", "array items"},
		{long + " = [" + strings.Repeat("1,", 200) + "]", "array items"},
	} {
		err := Unmarshal([]byte(row.text), new(map[string]any), 2000)
		if (err == nil) != (row.refusal == "") || err != nil && !strings.Contains(err.Error(), row.refusal) {
			t.Errorf("%.40q: %v, want %q", row.text, err, row.refusal)
		}
	}
}

// Strings and comments can neither hide nesting from the scanner, nor count as nesting.
func TestTheScannerAgreesWithTheParser(t *testing.T) {
	deep := strings.Repeat("[", maxDepth+1)
	pieces := []string{`"`, `'`, `"""`, `'''`, `\`, "#", "\n", "]", "}", ",", "=", deep}
	random, valid := rand.New(rand.NewPCG(1, 2)), 0
	for range 20_000 {
		var noise string
		for range 1 + random.IntN(6) {
			noise += pieces[random.IntN(len(pieces))]
		}
		text := fmt.Sprintf([]string{"a = %s\n", "[%s]\n", "%s = 1\n", "a = [%s]\n"}[random.IntN(4)], noise)
		if toml.Unmarshal([]byte(text), new(map[string]any)) != nil {
			continue
		}
		valid++
		if err := checkLimits([]byte(text), MaxItems); err != nil {
			t.Errorf("%q: %v", text, err)
		}
		if checkLimits([]byte(text+"b = "+deep), MaxItems) == nil {
			t.Errorf("%q hides what follows", text)
		}
	}
	if valid < 100 {
		t.Errorf("only %d texts were valid", valid)
	}
}

func TestMistakesInKeys(t *testing.T) {
	type Who struct{ Claims map[string]any }
	type file struct {
		Rule []struct {
			Who
			MayDo   []string `toml:"may-do,omitempty"`
			Expires time.Time
		}
	}
	for text, want := range map[string]string{
		"[[RULE]]\nmay-do = []\nclaims.a.b = 1\n[rule.claims.c]\nd = {e = 1}": "<nil>",
		"[[rule]]\nmaydo = []\nother = 1":                                     "line 2: rule.maydo: unknown key",
		"rule = [{},\n{who = 1}]":                                             "line 2: rule.who: unknown key",
		"\n[[rules]]":                                                         "line 2: rules: unknown key",
		`"\u0061" = 1`:                                                        "line 1: a: unknown key",
		"[[rule]]\n[rule.may-do]\n[[rule.expires.a]]":                         "",
		"[[rule]]\nexpires = 1979-05-27":                                      "<nil>",
		"[[rule]]\nmay-do = 1979-05-27":                                       "",
	} {
		err := Decode([]byte(text), new(file))
		if want == "" && err == nil || want != "" && fmt.Sprint(err) != want {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}
