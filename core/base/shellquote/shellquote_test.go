package shellquote

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"ursula/core/base/controls"
)

func TestOnlySpecialValuesAreQuoted(t *testing.T) {
	for value, want := range map[string]string{
		"s3://bucket/a_b-1.2":  "s3://bucket/a_b-1.2",
		"a=10.0.0.1:5437,b@c":  "a=10.0.0.1:5437,b@c",
		"http://h/a%20b+c":     "http://h/a%20b+c",
		"/données/हिन्दी":      "/données/हिन्दी",
		"":                     "''",
		"=ls":                  "'=ls'",
		"~/My Disk":            "'~/My Disk'",
		"http://[::1]:4437":    "'http://[::1]:4437'",
		"it's":                 `'it'\''s'`,
		"it's\n1\u202e\xff\\!": `$'it\047s\0121\342\200\256\377\134!'`,
	} {
		if got := Word(value); got != want {
			t.Errorf("%q is %s, want %s", value, got, want)
		}
	}
}

func TestBashReadsTheValuesThatATerminalShows(t *testing.T) {
	values := []string{"", "{a,b}", "$HOME", "שלום עולם", "a\u00a0b", "\u202e", "\ufffd", "\r\n", "'\n\\n"}
	for b := 1; b < 256; b++ {
		c := string([]byte{byte(b)})
		values = append(values, c, "a"+c+"1", c+"'")
	}
	line := controls.Escape(`printf '%s\0' ` + Join(values...))
	out, err := exec.CommandContext(t.Context(), "bash", "-c", line).Output()
	got := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
	if err != nil || !slices.Equal(got, values) {
		t.Errorf("bash reads %q: %v", got, err)
	}
}
