package terminal

import (
	"bytes"
	"testing"

	"ursula/core/base/controls"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

func TestEscapingDoesNotDependOnWrites(t *testing.T) {
	for text, want := range map[string]string{
		"a\tb\r\nü 日本 👩\u200d💻 \ufffd\n": "a\tb\r\nü 日本 👩\u200d💻 \ufffd\n",
		"\x1b]0;title\a\x00\x7f":         `\x1b]0;title\a\x00\x7f`,
		"real\rforged\r":                 `real\rforged\r`,
		"\u009b31m\u0085":                `\u009b31m\u0085`,
		"\x9b\xff\xe6\x97":               `\x9b\xff\xe6\x97`,
		"\u202etxt\u2066\u200f\u2028":    `\u202etxt\u2066\u200f\u2028`,
	} {
		if got := controls.Escape(text); got != want {
			t.Errorf("Escape(%q) = %q, want %q", text, got, want)
		}
		for cut := range len(text) {
			var out bytes.Buffer
			e := &escaper{out: &out}
			for _, part := range []string{text[:cut], text[cut:]} {
				if n, err := e.Write([]byte(part)); n != len(part) || err != nil {
					t.Fatalf("wrote %d of %d bytes: %v", n, len(part), err)
				}
			}
			if e.flush(); out.String() != want {
				t.Errorf("%q split at %d: %q, want %q", text, cut, &out, want)
			}
		}
	}
}
