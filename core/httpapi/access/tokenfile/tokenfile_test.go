package tokenfile_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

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

func TestAnEntryHasItsExpiryOnceAndInUTC(t *testing.T) {
	_, hash := tokenfile.New()
	head := "\n[[token]]\nsubject = 'a'\nsha256 = '" + hash + "'\n"
	local := time.Date(2030, 1, 2, 3, 4, 5, 6, time.FixedZone("", 3600))
	for expires, want := range map[time.Time]string{{}: head, local: head + "expires = 2030-01-02T02:04:05Z\n"} {
		text, err := tokenfile.Entry{Subject: "a", SHA256: hash, Expires: expires}.TOML()
		if err != nil || string(text) != want {
			t.Errorf("got %q, %v, want %q", text, err, want)
		}
	}
}

// TOML allows the second 60, which go-toml 2.4.3 refuses.
func TestExpiresAtSecond60(t *testing.T) {
	text := "[[token]]\nsubject = 's'\nsha256 = '" + strings.Repeat("ab", 32) + "'\nexpires = 2030-12-31T23:59:60Z\n"
	if _, err := tokenfile.Parse([]byte(text)); err != nil {
		t.Error(err)
	}
}
