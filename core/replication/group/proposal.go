package group

import (
	"context"

	"ursula/core/stream"
)

// proposal is a command on its way through a Batcher.
type proposal struct {
	command *stream.Command
	traced  *traced // nil unless the request is traced
	reply   Reply   // nil when its proposer waits
	result  stream.Result
	err     error
	done    chan struct{} // holds one token when result and err are set
}

// wait waits for the answer and reports whether there is one. An answer counts even if ctx
// ended at the same moment.
func (p *proposal) wait(ctx context.Context) bool {
	select {
	case <-p.done:
		return true
	case <-ctx.Done():
	}
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}
