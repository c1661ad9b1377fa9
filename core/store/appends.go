package store

import (
	"context"

	"ursula/core/stream"
)

// Appender is the asynchronous form of Writer.Append.
type Appender interface {
	// BeginAppends starts appends, and returns without blocking. It does not keep the slice. Each
	// append gets exactly one outcome, on any goroutine. BeginAppends may be called concurrently.
	BeginAppends(appends []*Append)
}

// Append is an append for which no goroutine waits.
type Append struct {
	Context context.Context
	Command stream.Command
	// Follows means that the append is for the same stream as the one before it in the slice, and
	// must take effect after that one. If the earlier one fails, it is still attempted. Its Reply
	// is called after the earlier one's has returned.
	Follows bool
	Reply   AppendReply
}

// AppendReply receives the outcome of an Append.
type AppendReply interface {
	// Appended gets what Writer.Append would return. After a nil error, the caller may reuse the
	// Append and its data. Appended must not block.
	Appended(result stream.Result, err error)
}
