package invariants

import (
	"fmt"
	"log/slog"
	"sync"
	"time"
)

// Rule is an invariant that is cheap enough to check in every build.
type Rule int

// The rules. docs/operate/troubleshooting.md tells operators what to do about each.
const (
	TermFalls      Rule = iota // a replica returns to an earlier Raft term
	TwoLeaders                 // two nodes lead a group in the same term
	VotersUnstored             // a new leader has other members than its log
	VotersDiffer               // replicas have different voters at the same committed index
	ObjectNeeded               // an object that is due for deletion is still referenced
	rules
)

// String returns the rule's name in the log and in metrics.
func (r Rule) String() string {
	return [rules]string{"term_falls", "two_leaders", "voters_unstored", "voters_differ", "object_needed"}[r]
}

// Violated is the message that Violations logs.
const Violated = "an invariant is violated; see docs/operate/troubleshooting.md"

// logEvery limits the log of a rule, because a violation may be found again with every request.
const logEvery = time.Minute

// Counts has the number of violations of each Rule.
type Counts [rules]int64

// Violations counts and logs what the checks of one server find. Its methods may be called
// concurrently. On a nil Violations, as in unit tests, Report is a failed Check.
type Violations struct {
	log *slog.Logger

	mu     sync.Mutex
	counts Counts
	logged [rules]time.Time
}

// NewViolations returns a Violations that logs errors to log.
func NewViolations(log *slog.Logger) *Violations { return &Violations{log: log} }

// Report records a violation. details are key-value pairs for the log. A rule's first violation is
// always logged.
func (v *Violations) Report(r Rule, details ...any) {
	if v == nil {
		Check(false, fmt.Sprintln(r, details))
		return
	}
	v.mu.Lock()
	v.counts[r]++
	due := v.counts[r] == 1 || time.Since(v.logged[r]) >= logEvery
	if due {
		v.logged[r] = time.Now()
	}
	v.mu.Unlock()
	if due {
		v.log.Error(Violated, append([]any{"check", r.String()}, details...)...)
	}
}

// Counts returns the violations so far.
func (v *Violations) Counts() Counts {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.counts
}
