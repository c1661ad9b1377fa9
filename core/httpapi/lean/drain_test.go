package lean

import (
	"runtime"
	"testing"
)

// A connection is not idle once a request is in its socket. If it were closed, the client could not
// tell whether its append has taken effect.
func TestShutdownAnswersARequestThatTheLoopHasNotRead(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("no poller")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // one loop
	entered, resume := make(chan struct{}, 2), make(chan struct{})
	b := loopSetup{mode: withPoller, handler: echo, submit: func(r round) {
		entered <- struct{}{}
		<-resume
		r.complete()
	}}.start(t)
	c, other := b.dial(), b.dial()
	other.send(echoing("/s", "keeps the loop busy"))
	<-entered
	c.send(echoing("/s", "a"))
	_ = b.beginShutdown()
	close(resume)
	c.expectEchoes("/s", "a")
	c.expectEnd()
}
