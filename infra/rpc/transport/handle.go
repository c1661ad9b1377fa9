package transport

import (
	"ursula/core/base/rpc"
)

// There are three ways to answer a call: Prompt, Later and Handler. The first that takes it
// does.

// Prompt answers a call on the goroutine that reads the connection, so it must not block. The
// payload is valid until it returns. If ok is false, the next way is tried.
type Prompt func(from string, payload []byte) (answer []byte, ok bool)

// Later takes a call on the goroutine that reads the connection, so it must not block. It
// owns the payload. If ok is true, somebody answers through reply later, and meanwhile the
// call takes no goroutine. Nobody is told if the caller gives up.
type Later func(from string, payload []byte, reply *Reply) (ok bool)

// HandlePromptly sets a method's Prompt. The method needs a Handler too.
func (t *Transport) HandlePromptly(m rpc.Method, p Prompt) { t.prompts[m].Store(&p) }

// HandleLater sets a method's Later. The method needs a Handler too.
func (t *Transport) HandleLater(m rpc.Method, l Later) { t.laters[m].Store(&l) }

// Handle sets a method's Handler. Until then its calls fail with a RemoteError that has the
// text of rpc.Unanswered.
func (t *Transport) Handle(m rpc.Method, h rpc.Handler) { t.handlers[m].Store(&h) }
