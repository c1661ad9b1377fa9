package server

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/edge/reads"
)

// Writer returns w with each change reported to Reads before it is acknowledged, so that the edge's
// clients read their own writes although the object store lags.
func (e *Edge) Writer(w store.Writer) store.Writer { return writer{w, e.Reads} }

type writer struct {
	store.Writer
	reads *reads.Reader
}

// Create implements store.Writer.
func (w writer) Create(ctx context.Context, c *stream.Command) (stream.Result, error) {
	defer w.reads.Changed(c.Name, 0)
	return w.Writer.Create(ctx, c)
}

// Append implements store.Writer.
func (w writer) Append(ctx context.Context, c *stream.Command) (stream.Result, error) {
	result, err := w.Writer.Append(ctx, c)
	reportAppend(w.reads, c, &result, err)
	return result, err
}

// reportAppend reports an append to the reader. The offset after new data names the incarnation,
// unless it is a legacy one.
func reportAppend(to *reads.Reader, c *stream.Command, result *stream.Result, err error) {
	if err == nil && len(c.Data) > 0 && !result.Next.Legacy() {
		to.Changed(c.Name, result.Next.Incarnation)
	} else {
		to.Changed(c.Name, 0)
	}
}

// Change implements store.Writer.
func (w writer) Change(ctx context.Context, c *stream.Command) (stream.Result, error) {
	defer w.reads.Changed(c.Name, 0)
	for i := range c.Appends {
		defer w.reads.Changed(c.Appends[i].Name, 0)
	}
	result, err := w.Writer.Change(ctx, c)
	if c.Op == stream.OpDelete && !errors.Is(err, stream.ErrPrecondition) && !errors.Is(err, stream.ErrIdentity) {
		w.reads.Deleted(c.Name)
	}
	return result, err
}

// Delete implements store.Writer.
func (w writer) Delete(ctx context.Context, name stream.Name) error {
	defer w.reads.Deleted(name)
	return w.Writer.Delete(ctx, name)
}

// Appender is Writer for asynchronous appends.
func (e *Edge) Appender(a store.Appender) store.Appender { return appender{a, e.Reads} }

type appender struct {
	store.Appender
	reads *reads.Reader
}

// BeginAppends implements store.Appender.
func (a appender) BeginAppends(appends []*store.Append) {
	replies := make([]reportingReply, len(appends))
	for i, each := range appends {
		replies[i] = reportingReply{each.Reply, &each.Command, a.reads}
		each.Reply = &replies[i]
	}
	a.Appender.BeginAppends(appends)
}

type reportingReply struct {
	next    store.AppendReply
	command *stream.Command
	reads   *reads.Reader
}

// Appended implements store.AppendReply.
func (r *reportingReply) Appended(result stream.Result, err error) {
	reportAppend(r.reads, r.command, &result, err)
	r.next.Appended(result, err)
}

// Policy returns p, except that readers of a bucket that may no longer be public are told to retry
// instead of being refused.
func Policy(p access.Policy, wasPublic func(bucket string) bool) access.Policy {
	return oncePublic{p, wasPublic}
}

type oncePublic struct {
	access.Policy
	was func(bucket string) bool
}

var errCutOff = store.Unavailable("no node can tell whether the bucket is public still")

// Allow implements access.Policy.
func (p oncePublic) Allow(r *http.Request, op access.Operation, name string) (access.Grant, error) {
	grant, err := p.Policy.Allow(r, op, name)
	bucket, _, _ := strings.Cut(name, "/")
	if err != nil && op == access.Read && !errors.Is(err, access.ErrThrottled) && p.was(bucket) {
		err = errCutOff
	}
	return grant, err
}

// TryAllow implements access.NonBlocking.
func (p oncePublic) TryAllow(r *http.Request, op access.Operation, name string, pipelined bool) (access.Grant, bool) {
	return access.TryAllow(p.Policy, r, op, name, pipelined)
}
