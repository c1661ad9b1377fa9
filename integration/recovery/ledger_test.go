package recovery

import (
	"context"
	"math/rand/v2"
	"sync"

	"ursula/integration/lib/wire"
)

// reporter is the part of testing.T that also works in a simulation.
type reporter interface {
	Error(args ...any)
	Fatalf(format string, args ...any)
	Failed() bool
}

// ledger runs workloads on some servers, and compares them with the model of what was written.
type ledger struct {
	t      reporter
	random *rand.Rand
	model  *model
	count  func(event string, n int)
	// clients returns new clients of the servers that run.
	clients func() []*wire.Client

	workloads []*workload
}

// load starts a workload on the running servers.
func (l *ledger) load() *workload {
	w := startWorkload(l.t, l.model, l.random, l.clients())
	l.workloads = append(l.workloads, w)
	return w
}

// close aborts the workloads that a failure has left running.
func (l *ledger) close() {
	for _, w := range l.workloads {
		w.abort()
	}
}

// work performs operations, and leaves none open.
func (l *ledger) work(operations int) {
	w := l.load()
	w.perform(operations)
	w.abort()
}

// verify checks that each stream is in one of the allowed states, and continues the model from
// there.
func (l *ledger) verify(allowed outcomes, report string) {
	l.audit(func(ctx context.Context, a audit, s *stream) error { return a.settle(ctx, s, allowed[s.Name], report) })
	l.audit(func(ctx context.Context, a audit, s *stream) error { return a.checkTokens(ctx, s) })
}

// audit runs a check of each stream, through all running servers.
func (l *ledger) audit(check func(context.Context, audit, *stream) error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	var all sync.WaitGroup
	clients := l.clients()
	for i, s := range l.model.streams {
		client := clients[i%len(clients)]
		defer client.CloseIdleConnections()
		all.Go(func() {
			if err := check(ctx, audit{client: wire.Patient{Client: client}, count: l.count, model: l.model}, s); err != nil {
				l.t.Error(err)
			}
		})
	}
	if all.Wait(); l.t.Failed() {
		l.t.Fatalf("the servers do not match the model")
	}
}

// acknowledged returns the outcomes in which nothing acknowledged is lost.
func (l *ledger) acknowledged() outcomes {
	l.model.secureAcknowledged()
	return l.model.outcomes()
}

// survived returns the outcomes in which nothing acknowledged is lost that the given journal
// segments have, or that the store is known to have. Cold objects and the block cache do not count:
// they can have bytes that no state refers to.
func (l *ledger) survived(segments [][]byte) outcomes {
	if len(segments) == 0 {
		l.t.Fatalf("there is no journal")
	}
	found, pattern := map[string]bool{}, markers()
	for _, segment := range segments {
		for _, marker := range pattern.FindAll(segment, -1) {
			found[string(marker)] = true
		}
	}
	l.count(foundInJournal, l.model.secureFound(found))
	return l.model.outcomes()
}
