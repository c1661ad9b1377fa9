package admin

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"ursula/control/placement"
)

// Problems lists everything that needs an operator: what Healthy finds, and what is wrong with the
// members' object stores and certificates. A status is shown as healthy only if there is none.
func Problems(s Status) []string {
	problems := []string{}
	for _, m := range s.Members {
		for _, p := range HealthProblems(m.Health) {
			problems = append(problems, "node "+m.ID+": "+p)
		}
	}
	if ok, why := Healthy(s); !ok {
		problems = append([]string{why}, problems...)
	}
	return problems
}

// HealthProblems lists the problems of one server, each as one line of printable text.
func HealthProblems(h placement.Health) (problems []string) {
	add := func(format string, args ...any) { problems = append(problems, printable(fmt.Sprintf(format, args...))) }
	if h.Store == placement.StoreFailing {
		add("the object store has been failing since %s: %s", utc(h.FailingSince), h.StoreError)
	}
	if h.Late() {
		add("the oldest change that is not in the object store is %v old", time.Duration(h.Lag)*time.Second)
	}
	if d := h.MissingObjects; d.Count > 0 {
		add("missing or damaged objects: %s", damage(d))
	}
	if d := h.DamagedRoots; d.Count > 0 {
		add("missing or damaged manifest roots: %s", damage(d))
	}
	if c := h.Certificate; c.Expiring {
		verb := "expires"
		if time.Now().After(c.Expires) {
			verb = "expired"
		}
		add("the TLS certificate %q (%s) %s at %s", c.Subject, c.Use, verb, utc(c.Expires))
	}
	return problems
}

func utc(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func damage(d placement.Damage) string {
	switch {
	case d.First == "":
		return strconv.FormatInt(d.Count, 10)
	case d.Count == 1:
		return d.First
	}
	return d.First + " and " + strconv.FormatInt(d.Count-1, 10) + " more"
}

// printable keeps the error text of a store from controlling a terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
}
