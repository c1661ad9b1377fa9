package node

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/node/replica"
)

// indexTask identifies a task of the indexer. Each has its own retry backoff.
type indexTask struct {
	name  string
	group *replica.Group // nil if it concerns all
}

// indexTasks remembers the failing tasks of one of the indexer's goroutines, which works in rounds.
type indexTasks struct {
	log     *slog.Logger
	failing map[indexTask]*backoff.Cooldown
	began   time.Time // start of the round
}

func newIndexTasks(log *slog.Logger) *indexTasks {
	return &indexTasks{log: log, failing: make(map[indexTask]*backoff.Cooldown)}
}

func (t *indexTasks) begin() { t.began = time.Now() }

// end ends a round, and returns when the next one is due at the latest.
func (t *indexTasks) end() (next time.Duration) {
	next = indexCheck
	for task, cooldown := range t.failing {
		if cooldown.Paused(t.began) {
			next = min(next, time.Until(cooldown.Until))
		} else { // it could have been repeated, and is no longer due
			delete(t.failing, task)
		}
	}
	return next
}

// try does a task, and reports whether it succeeded. One that fails is skipped for 1 to 30 s, while
// all others go on.
func (t *indexTasks) try(ctx context.Context, task indexTask, do func() error) bool {
	cooldown := cmp.Or(t.failing[task], &backoff.Cooldown{})
	if ctx.Err() != nil || cooldown.Paused(time.Now()) {
		return false
	}
	err := do()
	if err == nil || ctx.Err() != nil {
		delete(t.failing, task)
		return err == nil
	}
	t.failing[task] = cooldown
	if cooldown.Fail(time.Now()) {
		log := t.log
		if task.group != nil {
			log = log.With("group", task.group.ID)
		}
		log.Warn("cannot update the stream index; trying again", "task", task.name, "error", err)
	}
	return false
}
