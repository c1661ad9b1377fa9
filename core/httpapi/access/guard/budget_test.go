package guard_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"ursula/core/httpapi/access"
)

const allRead = `
[[public]]
streams = ["news"]
[[allow]]
subject = "*"
bucket = "*"
may = ["read"]
streams = ["**"]
`

// limited returns a policy with limits, each given as its keys with "; " between them.
func limited(limits ...string) string {
	text := allRead
	for _, l := range limits {
		text += "[[limit]]\n" + strings.ReplaceAll(l, "; ", "\n") + "\n"
	}
	return text
}

func (f *fixture) reload(rules string) {
	f.rules = rules
	f.Reset()
}

// admits expects that exactly so many of ten reads are admitted, one after the other.
func (f *fixture) admits(want int, credential, name string) {
	f.t.Helper()
	admitted := 0
	for range 10 {
		grant, err := f.ask(credential, name)
		grant.End()
		if err == nil {
			admitted++
		} else if !errors.Is(err, access.ErrThrottled) {
			f.t.Fatal(err)
		}
	}
	if admitted != want {
		f.t.Errorf("%d reads of %s by %q were admitted, want %d", admitted, name, credential, want)
	}
}

func TestAnonymousReadersHaveTheirOwnBudget(t *testing.T) {
	for _, name := range []string{"v1/news", "open/a"} {
		f := newFixture(t, limited("public = true; requests-per-second = 1", "subject = '*'; shared = true; requests-per-second = 3"))
		f.admits(1, "", name)
		f.admits(0, "forged", name)
		f.admits(3, "ann", name)
		f.now = f.now.Add(time.Second)
		f.admits(3, "ann", name)
		f.admits(1, "", name)
	}
}

func TestKeySetsCountAsPublicReads(t *testing.T) {
	f := newFixture(t, limited("public = true; requests-per-second = 2"))
	for i, c := range []struct {
		method, credential string
		want               error
	}{{http.MethodGet, "", nil}, {http.MethodHead, "forged", nil}, {http.MethodGet, "", access.ErrThrottled}, {http.MethodGet, "ann", nil}} {
		if grant, err := f.question(c.method, c.credential, access.Subscribe, "acme/__ds/jwks.json"); !errors.Is(err, c.want) || grant.Private {
			t.Errorf("request %d: %+v, %v, want %v", i, grant, err, c.want)
		}
	}
	f.admits(0, "", "v1/news")
}

func TestLimitsOfBuckets(t *testing.T) {
	for bucket, want := range map[string][2]int{"": {2, 0}, "*": {2, 2}, "bob1": {10, 2}, "{subject}": {2, 10}, "{claims.none}": {10, 10}} {
		t.Run(bucket, func(t *testing.T) {
			f := newFixture(t, limited("subject = '*'; requests-per-second = 2; bucket = '"+bucket+"'"))
			f.admits(want[0], "ann1", "ann1/a")
			f.admits(want[1], "ann1", "bob1/a")
		})
	}
}

func TestARefusedRequestUsesNoOtherBudget(t *testing.T) {
	f := newFixture(t, limited("subject = '*'; shared = true; requests-per-second = 5", "subject = 'ann'; requests-per-second = 1"))
	f.admits(1, "ann", "v1/a")
	f.admits(4, "bob", "v1/a")
}

func TestAReloadKeepsRates(t *testing.T) {
	const slow, fast = "subject = 'ann'; requests-per-second = 0.001; burst = 5", "subject = 'ann'; requests-per-second = 3"
	f := newFixture(t, limited(slow, fast))
	f.admits(3, "ann", "v1/a")
	f.reload(limited("subject = 'bob'; concurrent = 1", fast, slow))
	f.admits(0, "ann", "v1/a")
	f.now = f.now.Add(time.Second)
	f.admits(2, "ann", "v1/a")

	f.reload(limited("subject = 'ann'; requests-per-second = 4; burst = 9", fast))
	f.admits(0, "ann", "v1/a")
	f.reload(limited("subject = 'ann'; requests-per-second = 4; burst = 9"))
	f.now = f.now.Add(time.Second)
	f.admits(4, "ann", "v1/a")

	f.reload(limited())
	f.reload(limited(slow))
	f.admits(5, "ann", "v1/a")
}

func TestAReloadKeepsRequestsInProgress(t *testing.T) {
	f := newFixture(t, limited("subject = '*'; concurrent = 2", "subject = '*'; requests-per-second = 100"))
	first, _ := f.ask("ann", "v1/a")
	second, _ := f.ask("ann", "v1/a")
	f.reload(limited("subject = '*'; requests-per-second = 200", "subject = '*'; concurrent = 1"))
	f.admits(0, "ann", "v1/a")
	first.End()
	f.admits(0, "ann", "v1/a")
	second.End()
	f.admits(10, "ann", "v1/a")
}

func TestBudgetsAreBoundedButNotEvictedInUse(t *testing.T) {
	const buckets = 130_000
	f := newFixture(t, limited("subject = 'ann'; concurrent = 1", "subject = 'bob'; bucket = '*'; requests-per-second = 1"))
	if _, err := f.ask("ann", "v1/a"); err != nil {
		t.Fatal(err)
	}
	r := f.request("GET", "bob")
	admitted := func(n int) (admitted int) {
		for i := range n {
			if grant, err := f.Allow(r, access.Read, fmt.Sprint(i, "/a")); err == nil {
				grant.End()
				admitted++
			}
		}
		return admitted
	}
	admitted(buckets)
	if forgotten := admitted(1000); forgotten == 0 || forgotten == 1000 {
		t.Errorf("%d of the first 1000 budgets were forgotten", forgotten)
	}
	f.admits(0, "ann", "v1/a")
}

func TestARateThatIsNotFiniteLimitsNothing(t *testing.T) {
	for _, rate := range []string{"nan", "-nan", "inf", "nan; burst = 1", "inf; burst = 1"} {
		t.Run(rate, func(t *testing.T) {
			f := newFixture(t, limited("subject = 'ann'; requests-per-second = "+rate))
			f.admits(10, "ann", "v1/a")
			f.reload(limited("subject = 'ann'; requests-per-second = 2"))
			f.admits(2, "ann", "v1/a")
		})
	}
}
