package server

import (
	"context"
	"errors"
	"time"

	"ursula/core/node"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/edge/archive"
	"ursula/edge/reads"
)

// streams returns what reads and changes streams for clients.
func (s *Server) streams() (store.Reader, store.Writer) {
	if s.edge != nil {
		return s.edge.reads, edgeWriter{s.node, s.edge.reads}
	}
	return s.node, s.node
}

// edgeWriter tells the reads of an edge what its own clients change, before they can read again.
type edgeWriter struct {
	store.Writer
	reads *reads.Reader
}

// Create implements store.Writer.
func (w edgeWriter) Create(ctx context.Context, c *stream.Command) (stream.Result, error) {
	defer w.reads.Changed(c.Name, 0)
	return w.Writer.Create(ctx, c)
}

// Append implements store.Writer. The offset behind new data names the incarnation, unless it is a legacy one.
func (w edgeWriter) Append(ctx context.Context, c *stream.Command) (stream.Result, error) {
	name, hasData := c.Name, len(c.Data) > 0
	result, err := w.Writer.Append(ctx, c)
	if err == nil && hasData && !result.Next.Legacy() {
		w.reads.Changed(name, result.Next.Incarnation)
	} else {
		w.reads.Changed(name, 0)
	}
	return result, err
}

// Change implements store.Writer.
func (w edgeWriter) Change(ctx context.Context, c *stream.Command) (stream.Result, error) {
	defer w.reads.Changed(c.Name, 0)
	for i := range c.Appends {
		defer w.reads.Changed(c.Appends[i].Name, 0)
	}
	result, err := w.Writer.Change(ctx, c)
	if c.Op == stream.OpDelete && !errors.Is(err, stream.ErrPrecondition) {
		w.reads.Deleted(c.Name)
	}
	return result, err
}

// Delete implements store.Writer.
func (w edgeWriter) Delete(ctx context.Context, name stream.Name) error {
	defer w.reads.Deleted(name)
	return w.Writer.Delete(ctx, name)
}

// newReads has the nodes answer reads, and the store that they share where it can.
func (e *edge) newReads(nodes *node.Node) *reads.Reader {
	return reads.New(reads.Options{
		Nodes: nodes, Reachable: func() bool { return e.reachable() != "" },
		Whole: func() (time.Time, bool) { return e.bus.Whole() }, ServeStale: e.archive.StaleReads == archive.Serve,
	})
}

// archivePause is the time between two attempts to open the archive.
const archivePause = time.Second

// openArchive returns when the store that all nodes share has told whose it is, or ctx ends.
func (e *edge) openArchive(ctx context.Context) {
	if e.archive.Roots == nil {
		return
	}
	for told := false; ; told = true {
		a, err := archive.Open(ctx, e.archive)
		if err == nil {
			e.reads.Use(a)
			return
		}
		if !told {
			e.log.Warn("the nodes answer all reads until the store of cold objects has a manifest", "error", err)
		}
		select {
		case <-time.After(archivePause):
		case <-ctx.Done():
			return
		}
	}
}
