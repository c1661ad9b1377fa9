package policy_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"ursula/core/base/textfile"
	"ursula/core/httpapi/access/policy"
	"ursula/integration/lib/testtier"
)

func TestCostlyFilesAreRefusedBriefly(t *testing.T) {
	subjects := `subject = [` + strings.Repeat(`"a",`, 1000) + "]\n"
	for want, text := range map[string]string{
		"nested more than":   "a = " + strings.Repeat("[", 1_000_000),
		"a: unknown key":     `"\u0061" = 1`,
		"are expanded":       "[[allow]]\n" + subjects + `streams = ["` + strings.Repeat("x", 100_000) + `"]`,
		"first 100 mistakes": strings.Repeat("[[allow]]\n", 1000),
		"bucket is longer":   fmt.Sprintf("[[public]]\nbucket = %q\nstreams = ['a']", strings.Repeat("x", 300)),
	} {
		if _, err := policy.Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) || len(err.Error()) > 20_000 {
			t.Errorf("%.200v, want %q", err, want)
		}
	}
}

// Each of these files would take a TOML library minutes, gigabytes or its whole stack.
func TestHostileFilesAtTheSizeLimitAreRefused(t *testing.T) {
	testtier.Slow(t)
	for _, c := range []struct{ name, start, repeated, refusal string }{
		{"nested arrays", "claims.a = ", "[", "nested more than"},
		{"nested tables", "claims = ", "{a=", "nested more than"},
		{"keys", "[allow.claims]\n", "kNUMBER = 1\n", "a table has more than"},
		{"tables", "", "[allow.claims.tNUMBER]\n", "different table headers"},
		{"rules", "", "[[allow]]\n", "keys and array items"},
		{"array items", "claims.a = [", "{},", "keys and array items"},
		{"dotted key", "claims", ".a", "key is longer"},
	} {
		text := []byte("[[allow]]\n" + c.start)
		before, after, numbered := strings.Cut(c.repeated, "NUMBER")
		for i := int64(0); len(text) < textfile.MaxSize-100; i++ {
			text = append(text, before...)
			if numbered {
				text = append(strconv.AppendInt(text, i, 10), after...)
			}
		}
		if _, err := policy.Parse(text); err == nil || !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s: %.200v, want %q", c.name, err, c.refusal)
		}
	}
}

func TestMessagesAbbreviateLongValues(t *testing.T) {
	const rule = "[[allow]]\nsubject = 'a'\n"
	for want, text := range map[string]string{
		"is none of read":    rule + "streams = ['a']\nmay = ['LONG']",
		"[[allow]] 1":        rule + "streams = ['**/LONG']\nmay = ['read']",
		"is taken literally": rule + "subscriptions = ['LONG{subject}']",
		"matches nothing":    "[[limit]]\nsubject = 'a'\nconcurrent = 1\nbucket = 'LONG*'",
	} {
		rules, err := policy.Parse([]byte(strings.ReplaceAll(text, "LONG", strings.Repeat("x", 20_000))))
		message := fmt.Sprint(err)
		if err == nil {
			message = strings.Join(rules.Warnings(), "\n")
		}
		if !strings.Contains(message, want) || len(message) > 1000 {
			t.Errorf("%d bytes, want %q: %.1000s", len(message), want, message)
		}
	}
}
