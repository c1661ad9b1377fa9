package tokenfile_test

import (
	"fmt"
	"strings"
	"testing"

	"ursula/core/httpapi/access/tokenfile"
)

func TestATokenIsFoundByItsHash(t *testing.T) {
	text, hash := tokenfile.New()
	other, _ := tokenfile.New()
	tokens, err := tokenfile.Parse(fmt.Appendf(nil, "[[token]]\nsha256 = %q\nsubject = 'backend'\ngroups = ['services']\nexpires = 2030-01-01T00:00:00Z", hash))
	if err != nil {
		t.Fatal(err)
	}
	who := tokens.Find(text)
	if who == nil || who.Subject != "backend" || len(who.Groups) != 1 || who.Until.Year() != 2030 {
		t.Errorf("found %+v", who)
	}
	for _, wrong := range []string{"", other, text + "x", hash} {
		if who := tokens.Find(wrong); who != nil {
			t.Errorf("%q is %+v", wrong, who)
		}
	}
}

func TestWrongEntriesAreNamed(t *testing.T) {
	_, hash := tokenfile.New()
	for text, want := range map[string]string{
		"[[token]]\nsubject = 'a'":                                "[[token]] 1: sha256",
		"[[token]]\nsha256 = 'abcd'\nsubject = 'a'":               "64 hexadecimal digits",
		"[[token]]\nsha256 = '" + hash + "'":                      "subject must",
		"[[token]]\nsha256 = '" + hash + "'\nsubject = '*'":       "subject must",
		"[[token]]\nsha256 = '" + hash + "'\ntoken = 'plaintext'": "line 3: token.token",
	} {
		if _, err := tokenfile.Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\n%v, want %q", text, err, want)
		}
	}
}
