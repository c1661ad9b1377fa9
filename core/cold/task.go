package cold

import (
	"ursula/core/base/invariants"
)

// task is background work. Its requests to the object store run on a separate goroutine, and its
// completion callback runs on the flusher's goroutine.
type task struct {
	ended chan error
	then  func(error)
}

// taskRunner runs slow requests to the object store in the background, so that they do not block
// Flusher.Run. It runs one task at a time. Compactions, scrubs and reads of backups share it.
type taskRunner struct {
	kick func()
	task *task // nil if none is running
}

// busy reports whether a task has been started and not yet completed by poll.
func (t *taskRunner) busy() bool { return t.task != nil }

// start begins a task: it runs requests, a function that calls the object store, on a new
// goroutine. After that function has returned, the next call of poll passes its result to onDone.
// Call start only while t.busy() is false.
func (t *taskRunner) start(requests func() error, onDone func(error)) {
	invariants.Check(!t.busy(), "one background task runs at a time")
	started := &task{make(chan error, 1), onDone}
	t.task = started
	go func() {
		started.ended <- requests()
		t.kick()
	}()
}

// poll checks, without blocking, whether the task's background goroutine has ended. If so, it calls
// the task's callback with the result, and frees the runner for the next task. Call poll only while
// t.busy() is true.
func (t *taskRunner) poll() {
	select {
	case err := <-t.task.ended:
		then := t.task.then
		t.task = nil
		then(err)
		t.kick() // wake Flusher.Run, so that it can start the next task
	default:
	}
}

// abandon waits for the task's background goroutine to end, if a task is running. It does not call
// the task's callback, so an object that the task uploaded is never committed and is left for the
// sweeper to delete.
func (t *taskRunner) abandon() {
	if t.task != nil {
		<-t.task.ended
		t.task = nil
	}
}
