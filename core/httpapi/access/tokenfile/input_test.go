package tokenfile

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestOneGroupNeedsNoArray(t *testing.T) {
	token, hash := New()
	tokens, err := Parse([]byte("[[token]]\nsubject = 'a'\ngroups = 'staff'\nexpires = 2030-01-02T03:04:05+01:00\nsha256 = '" + hash + "'\n"))
	if err != nil {
		t.Fatal(err)
	}
	if who := tokens.Find(token); !slices.Equal(who.Groups, []string{"staff"}) || !who.Until.Equal(time.Date(2030, 1, 2, 2, 4, 5, 0, time.UTC)) {
		t.Errorf("%+v", who)
	}
}

func TestRepeatedHashIsReported(t *testing.T) {
	token, hash := New()
	entry := func(subject string) string {
		return "[[token]]\nsubject = '" + subject + "'\nsha256 = '" + hash + "'\n"
	}
	tokens, err := Parse([]byte(entry("a") + entry("b")))
	if err != nil {
		t.Fatal(err)
	}
	if got := tokens.Warnings(); len(got) != 1 || !strings.HasPrefix(got[0], "[[token]] 1 is ignored: [[token]] 2") || tokens.Find(token).Subject != "b" {
		t.Errorf("%q, %+v", got, tokens.Find(token))
	}
}

func TestDecomposedNamesAreReported(t *testing.T) {
	_, hash := New()
	for names, want := range map[string]int{
		"subject = 'zo\u00e9'\ngroups = 'caf\u00e9'": 0,
		"subject = 'zoe\u0301'":                      1,
		"subject = 'ann'\ngroups = 'cafe\u0301'":     1,
	} {
		tokens, err := Parse([]byte("[[token]]\nsha256 = '" + hash + "'\n" + names))
		if err != nil {
			t.Fatal(err)
		}
		if got := tokens.Warnings(); len(got) != want || want > 0 && !strings.Contains(got[0], `e\u0301" is not in Unicode's composed form`) {
			t.Errorf("%s: %q", names, got)
		}
	}
}
