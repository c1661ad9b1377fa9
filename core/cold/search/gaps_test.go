package search_test

import (
	"context"
	"strings"
	"testing"

	"ursula/core/cold/search"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// In the cases, # is a lost byte, ? one that cannot be read although it is not listed, and a space
// ends a message.
func TestResume(t *testing.T) {
	for _, c := range []struct {
		stored string
		json   bool
		rest   []string // what follows the position of each gap; "?" if that is unknown
	}{
		{"ab##cd", false, []string{"cd"}},
		{"##cd#", false, []string{"cd#", ""}},
		{"##2], [3], ", true, []string{"[3], "}},
		{"##[2], [3], ", true, []string{"[2], [3], "}},
		{"##[2]], [3], ", true, []string{"[3], "}},
		{"##2, 3, ", true, []string{"3, "}},
		{"## [3], ", true, []string{"[3], "}},
		{"##2], ", true, []string{""}},
		{"#1], [2#], [3], ", true, []string{"[3], ", "[3], "}},
		{"#1], [2], #], [4], ", true, []string{"[2], #], [4], ", "[4], "}},
		{"#1?, [2], ", true, []string{"?"}},
	} {
		var gaps []search.Gap
		for i := range uint64(len(c.stored)) {
			if n := len(gaps); c.stored[i] == '#' && n > 0 && gaps[n-1].To == i {
				gaps[n-1].To++
			} else if c.stored[i] == '#' {
				gaps = append(gaps, search.Gap{From: i, To: i + 1})
			}
		}
		s := search.Stream{JSON: c.json, Tail: uint64(len(c.stored))}
		err := s.Resume(t.Context(), gaps, func(_ context.Context, _ *search.Stream, from, to uint64) ([]byte, error) {
			if strings.ContainsAny(c.stored[from:to], "#?") {
				return nil, objstore.ErrNotFound
			}
			return []byte(strings.ReplaceAll(c.stored[from:to], " ", "\n")), nil
		})
		for i, gap := range gaps {
			rest := c.stored[gap.Resume:]
			if gap.Resume == 0 {
				rest = "?"
			}
			if err != nil || rest != c.rest[i] {
				t.Errorf("%q: gap %d is followed by %q, %v; want %q", c.stored, i, rest, err, c.rest[i])
			}
		}
	}
}

func TestTheRestOfAMessageIsNeverTakenForAWholeOne(t *testing.T) {
	for _, message := range []string{`{"a":{"b":[1]}}`, `[[],[]]`, `["[","]"]`, `"{}"`, `"[\"]"`, `["[\",\"]","{\"a\":1}"]`, `{"[":"]"}`} {
		for i := range len(message) {
			if got := stream.BeginsWithMessage([]byte(message[i:] + ",\n[],\n")); got != (i == 0 && message[0] != '"') {
				t.Errorf("%s of %s: %t", message[i:], message, got)
			}
		}
	}
}
