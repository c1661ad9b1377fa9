package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"ursula/core/store"
	"ursula/core/stream"
)

// maxForkBytes bounds the data of a new fork in a cluster, with the snapshot of its source: nodes could not pass more to each other.
const maxForkBytes = 47 << 20

// errSourceCut says that the source of a fork was cut, or got another snapshot, while the fork was made. Another try begins with what
// the source has then, if it is still there.
var errSourceCut = fmt.Errorf("%w: the source of the fork was cut meanwhile", store.ErrUnavailable)

// forkTries bounds the tries.
const forkTries = 10

// inheritSnapshot gives a fork the snapshot of its source, if bytes before that may be gone. It returns the bytes of that, which count
// as arriving.
func (n *Node) inheritSnapshot(ctx context.Context, c *stream.Command, source *stream.Info) (size int64, err error) {
	c.Inherit(nil, nil)
	p := source.Inherited()
	if p == nil {
		return 0, nil
	}
	if n.options.Cluster != nil && p.Size+uint64(len(c.Data)) > maxForkBytes {
		return 0, stream.ErrForkSize
	}
	size = int64(p.Size)
	if err := n.admit(size); err != nil {
		return 0, err
	}
	content, err := n.readSnapshot(ctx, source.Name, p)
	if errors.Is(err, stream.ErrNotFound) {
		err = errSourceCut
	}
	if err != nil {
		n.arriving.Add(-size)
		return 0, err
	}
	c.Inherit(p, content)
	return size, nil
}

func (n *Node) readSnapshot(ctx context.Context, name stream.Name, p *stream.Published) ([]byte, error) {
	page, err := n.Read(ctx, name.Snapshot(), store.ReadRequest{Max: stream.MaxOffset})
	if err != nil {
		return nil, err
	}
	defer page.Release()
	if page.Info.ID != p.ID {
		return nil, stream.ErrNotFound // another one took its place
	}
	content := make([]byte, 0, p.Size)
	for err = page.Advance(ctx); err == nil; err = page.Advance(ctx) {
		content = append(content, bytes.Join(page.Parts, nil)...)
	}
	if err != io.EOF {
		return nil, err
	}
	return content, nil
}
