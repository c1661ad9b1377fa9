package guard

import (
	"log/slog"
	"sync/atomic"

	"golang.org/x/time/rate"

	"ursula/core/httpapi/access"
)

// The log has at most this many refusals, so that nobody can fill it.
const (
	logsPerSecond = 10
	logsAtOnce    = 100
)

// refusals counts refused requests, and logs them for audits.
type refusals struct {
	log     *slog.Logger
	allowed *rate.Limiter
	total   atomic.Int64
	skipped atomic.Int64 // since the last line
}

func newRefusals(log *slog.Logger) refusals {
	return refusals{log: log, allowed: rate.NewLimiter(logsPerSecond, logsAtOnce)}
}

// longestName bounds what a client can write into a line.
const longestName = 200

// note returns err.
func (r *refusals) note(subject string, op access.Operation, name string, err error) error {
	r.total.Add(1)
	if !r.allowed.Allow() {
		r.skipped.Add(1)
		return err
	}
	r.log.Info("refused a request", "subject", subject, "operation", string(op), "name", name[:min(len(name), longestName)],
		"reason", err, "not_logged", r.skipped.Swap(0))
	return err
}
