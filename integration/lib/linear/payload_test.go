package linear_test

import (
	"errors"
	"slices"
	"testing"

	"ursula/integration/lib/linear"
)

// TestNoPartOfAPayloadFitsElsewhere takes every 24 bytes of two appends.
func TestNoPartOfAPayloadFitsElsewhere(t *testing.T) {
	const part = 24
	seen := map[string]bool{}
	for _, token := range []linear.Token{{Client: 1, Seq: 1}, {Client: 1, Seq: 27}} {
		data := string(linear.Payload(token, linear.MaxSize))
		for ; len(data) >= part; data = data[1:] {
			if seen[data[:part]] {
				t.Fatalf("%q is repeated in append %v", data[:part], token)
			}
			seen[data[:part]] = true
		}
	}
}

func TestOnlyAnExcerptMayEndInsideAnAppend(t *testing.T) {
	a, b := linear.Token{Client: 1, Seq: 1}, linear.Token{Client: 2, Seq: 1}
	data := slices.Concat(linear.Payload(a, 100), linear.Payload(b, 100))
	for end := 101; end < len(data); end++ {
		places, err := linear.Excerpt(1000, data[:end])
		if want := []linear.Location{{Token: a, End: 1100}, {Token: b, End: 1200}}; err != nil || !slices.Equal(places, want[:min(end/120+1, 2)]) {
			t.Errorf("an excerpt of %d bytes has %v, %v", end, places, err)
		}
		if tokens, err := linear.Parse(data[:end]); !errors.Is(err, linear.ErrTorn) || len(tokens) != 1 {
			t.Errorf("a stream of %d bytes has %v, %v", end, tokens, err)
		}
	}
	for name, part := range map[string][]byte{"without its start": data[20:], "with a gap": slices.Concat(data[:120], data[140:])} {
		if _, err := linear.Excerpt(0, part); !errors.Is(err, linear.ErrTorn) {
			t.Errorf("an append %s: %v", name, err)
		}
	}
}
