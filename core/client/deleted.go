package client

import (
	"context"
	"iter"
	"net/url"
)

// DeletedStream is a deleted or expired stream that forks still read, as the server lists it. It
// keeps its name, and counts toward its bucket's usage.
type DeletedStream struct {
	Listed // Status is "deleted", and Size is the bytes that count

	ForkCount int `json:"fork_count"`
	// Forks names those of the first 100 forks that the client may read. They may be deleted too.
	Forks []string `json:"forks"`
}

// DeletedStreams is like Streams, for the deleted or expired streams that forks still read and that
// the client may read. It reports no attributes.
func (b *Bucket) DeletedStreams(ctx context.Context, prefix string) iter.Seq2[DeletedStream, error] {
	return entries[DeletedStream](ctx, b, url.Values{"prefix": {prefix}, "deleted": {"true"}})
}
