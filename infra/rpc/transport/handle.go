package transport

import "context"

// There are three ways to answer a call: Prompt, Later and Handler. The first that takes it
// does.

// Prompt answers a call on the goroutine that reads the connection, so it must not block. The
// payload is valid until it returns. If ok is false, the next way is tried.
type Prompt func(from string, payload []byte) (answer []byte, ok bool)

// Later takes a call on the goroutine that reads the connection, so it must not block. It
// owns the payload. If ok is true, somebody answers through reply later, and meanwhile the
// call takes no goroutine. Nobody is told if the caller gives up.
type Later func(from string, payload []byte, reply *Reply) (ok bool)

// Handler answers a call on a goroutine of its own. It owns the payload. The context ends
// when the caller gives up or its connection ends; the handler returns soon after that. The
// text of an error reaches the caller as a RemoteError.
type Handler func(ctx context.Context, from string, payload []byte) ([]byte, error)

// HandlePromptly sets a method's Prompt. The method needs a Handler too.
func (t *Transport) HandlePromptly(m Method, p Prompt) { t.prompts[m].Store(&p) }

// HandleLater sets a method's Later. The method needs a Handler too.
func (t *Transport) HandleLater(m Method, l Later) { t.laters[m].Store(&l) }

// Handle sets a method's Handler. Calls of a method without one fail with a RemoteError, so
// set it before the first peer connects.
func (t *Transport) Handle(m Method, h Handler) { t.handlers[m].Store(&h) }
