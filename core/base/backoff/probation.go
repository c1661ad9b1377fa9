package backoff

import "time"

const (
	firstProbation   = 30 * time.Second
	longestProbation = 16 * time.Minute
	// relapseWithin is how soon after a recovery a failure counts as a relapse.
	relapseWithin = time.Hour
)

// Probation keeps something that has failed from being trusted as soon as it recovers. It lasts 30
// s. Each relapse within an hour doubles that time, up to 16 minutes. The zero value has never
// failed.
type Probation struct {
	failing   bool
	recovered time.Time
	length    time.Duration
}

// Observe records whether the thing is failing now.
func (p *Probation) Observe(failing bool, now time.Time) {
	switch {
	case failing == p.failing:
	case !failing:
		p.recovered = now
	case now.Sub(p.recovered) < relapseWithin:
		p.length = min(2*p.length, longestProbation)
	default:
		p.length = firstProbation
	}
	p.failing = failing
}

// Active reports whether the thing has recovered, but too recently to be trusted.
func (p *Probation) Active(now time.Time) bool { return !p.failing && now.Sub(p.recovered) < p.length }
