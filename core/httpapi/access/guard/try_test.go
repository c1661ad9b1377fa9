package guard_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	"ursula/core/httpapi/access"
)

func describeGrant(g access.Grant, err error) string {
	return fmt.Sprint(g.Client, g.Until, g.Private, g.Signed, g.Done != nil, err)
}

// Two guards get the same random requests, reloads and times. One is asked as an event loop does,
// and the other only through Allow. Their decisions must be equal.
func TestTryAllowAgreesWithAllow(t *testing.T) {
	const appends = "[[allow]]\nsubject = '%s'\nmay = ['append']\nstreams = ['%s']\n"
	all := fmt.Sprintf(appends, "*", "**")
	rules := []string{
		all, allRead, fmt.Sprintf(appends, "ann", "a"),
		limited("subject = '*'; requests-per-second = 2") + all,
		limited("subject = '*'; shared = true; requests-per-second = 4", "subject = 'ann'; concurrent = 1") + all,
	}
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	loop, reference := newFixture(t, all), newFixture(t, all)
	reference.until = loop.until
	var open []access.Grant
	prompt := 0
	for step := range 10_000 {
		switch n := random.IntN(100); {
		case n == 0:
			loop.until["bob"] = loop.now.Add(2 * time.Second)
			loop.reload(pick(rules...))
			reference.reload(loop.rules)
		case n < 6:
			loop.now = loop.now.Add(time.Second)
			reference.now = loop.now
		case n < 20:
			for _, grant := range open {
				grant.End()
			}
			open = nil
		}
		credential, name := pick("ann", "ann", "bob", "bob", "", "forged", "unknown"), pick("v1/a", "v1/b", "v1/news", "open/a")
		r, checked := loop.request(http.MethodPost, credential), loop.checked
		got, ok := loop.TryAllow(r, access.Append, name, false)
		if loop.checked != checked {
			t.Fatal("TryAllow verified a credential, which may block")
		}
		var err error
		if ok && random.IntN(3) > 0 {
			prompt++
		} else {
			got.Cancel()
			got, err = loop.Allow(r, access.Append, name)
		}
		want, wantErr := reference.Allow(r, access.Append, name)
		if describeGrant(got, err) != describeGrant(want, wantErr) || ok && err != nil || loop.Refused() != reference.Refused() {
			t.Fatalf("step %d: %q on %s: %s, want %s", step, credential, name, describeGrant(got, err), describeGrant(want, wantErr))
		}
		open = append(open, got, want)
	}
	if prompt < 500 {
		t.Errorf("TryAllow allowed only %d requests", prompt)
	}
}
