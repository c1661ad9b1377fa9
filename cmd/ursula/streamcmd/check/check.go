// Package check tests whether streams work through a front: a load balancer, CDN, proxy or relay.
// It uses one scratch stream, and names the likely cause of each failure. It knows only the
// protocol and Ursula's extensions of it.
//
// A step passes only if it has seen the expected answer. A failed request is not retried, and a
// lost live read is not resumed.
package check

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"ursula/core/client"
)

// With these defaults, a check takes under a minute.
const (
	DefaultTimeout = 5 * time.Second
	DefaultIdle    = 32 * time.Second // longer than a server holds a long-poll by default
)

const (
	scratchPrefix = "ursula-check-"
	scratchTTL    = 10 * time.Minute // added to Options.Idle
	maxBatch      = 1 << 20
)

// Options describes a check, which takes at most Idle plus five times Timeout.
type Options struct {
	Transport *http.Transport // cloned for the check's connections
	Token     string          // a token in the URL takes precedence
	Timeout   time.Duration   // limits each step
	Idle      time.Duration   // the silence that live reads must survive; 0 skips those steps
}

// Run checks the front at prefix, the URL below which it creates the scratch stream. A URL without
// a path means /v1/stream/. Run writes a line for each step to out, and returns an error if one
// fails or ctx ends. It tries to delete the stream in any case.
func Run(ctx context.Context, prefix *url.URL, o Options, out io.Writer) error {
	if strings.Trim(prefix.Path, "/") == "" {
		prefix = prefix.JoinPath("v1/stream")
	}
	u := prefix.JoinPath(scratchPrefix + strings.ToLower(rand.Text()))
	c := &checker{Options: o, report: newReport(out, u, o.Token), url: u.String(), pooled: o.Transport.Clone(), fresh: o.Transport.Clone()}
	c.fresh.DisableKeepAlives = true
	defer c.pooled.CloseIdleConnections()
	var err error
	c.plain, err = c.open(step{as: plain})
	if err != nil {
		return errors.New(c.report.clean(err.Error()))
	}
	c.report.printf("Checking with the scratch stream %s\n", &url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path, RawPath: u.RawPath})

	limited, cancel := context.WithTimeout(ctx, o.Idle+4*o.Timeout)
	defer cancel()
	c.run(limited, plain, step{name: "create", do: c.create})
	if c.created {
		c.use(limited)
	}
	c.cleanUp(context.WithoutCancel(ctx))
	if ctx.Err() != nil {
		return errors.New("the check was interrupted")
	}
	return c.report.verdict()
}

// checker is one run.
type checker struct {
	Options
	report        *report
	url           string
	pooled, fresh *http.Transport
	plain         *client.Stream // writes what the reading steps expect

	tail       client.Offset // offset after the last acknowledged write
	created    bool
	refused    bool // the create has certainly made no stream
	expiring   bool // the server has shown the TTL
	identified bool // the response to the create has shown an identity
}

// open returns a client for one step.
func (c *checker) open(s step) (*client.Stream, error) {
	return client.Open(c.url, client.Options{
		HTTP:     &http.Client{Transport: &transport{pooled: c.pooled, fresh: c.fresh, step: s}},
		Retry:    client.Retry{Attempts: 1},
		Token:    c.Token,
		MaxBatch: maxBatch,
	})
}

// step is one line of the report.
type step struct {
	name    string
	as      headers
	do      func(context.Context, *client.Stream) error
	edit    func(*http.Request) error // changes each request; may be nil
	anyType bool                      // the step's reads are not of the JSON stream
	// atTail is set if the step's reads end at the tail of the open stream, so no browser may reuse
	// them.
	atTail bool
}

// run runs and reports steps, and returns whether all have passed.
func (c *checker) run(ctx context.Context, as headers, steps ...step) bool {
	passed := true
	for _, s := range steps {
		s.as = as
		passed = c.report.add(c.measure(ctx, c.Timeout, s)) && passed
	}
	return passed
}

func (c *checker) measure(ctx context.Context, limit time.Duration, s step) result {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	began := time.Now()
	stream, err := c.open(s)
	if err == nil {
		err = s.do(limited, stream)
	}
	if err != nil && ctx.Err() != nil {
		err = errUnfinished
	}
	return result{s.name, s.as, time.Since(began), err}
}

// liveRead is one way to follow a stream.
type liveRead struct {
	name string
	mode client.Mode
	as   headers
}

// use runs the steps between create and delete. It leaves out those that depend on a failed one.
func (c *checker) use(ctx context.Context) {
	c.run(ctx, plain, step{name: "expiry", do: c.expiry})
	var working []liveRead
	for _, as := range []headers{plain, browser} {
		write := producerAppend{checker: c, producer: string(as), body: message(0)}
		appended := c.run(ctx, as, step{name: "append", do: write.first})
		if !appended {
			return
		}
		c.run(ctx, as, step{name: "append retry", do: write.retry}, step{name: "catch-up read", do: c.catchUp, atTail: true})
		for _, r := range []liveRead{{"long-poll", client.LongPoll, as}, {"SSE", client.SSE, as}} {
			results := c.live(ctx, "", connectPause, r)
			passed := c.report.add(results[0])
			if passed {
				working = append(working, r)
			}
		}
	}
	if c.Idle > 0 && len(working) > 0 && ctx.Err() == nil {
		c.report.printf("Leaving the stream idle for %v\n", c.Idle)
		for _, r := range c.live(ctx, "idle ", c.Idle, working...) {
			r.err = whileIdle(r.err)
			c.report.add(r)
		}
	}
	c.run(ctx, plain, []step{ // these do not keep c.tail
		{name: "If-Match", do: c.ifMatch},
		{name: "record match", do: recordMatch, edit: staleRecordMatch},
		{name: "invalid path", do: invalidPath, edit: doubleSlash},
		{name: "documents", do: c.documents, anyType: true},
		{name: "large body", do: largeBody},
		{name: "close", do: c.close},
		{name: "deleted stream", do: c.missing, anyType: true},
		{name: "binary data", do: c.binary, anyType: true},
	}...)
}

// connectPause lets a live read reach the server before the append that it waits for.
const connectPause = 250 * time.Millisecond

// live starts the reads at the tail, and appends a message after a silence. Each read must deliver
// that message.
func (c *checker) live(ctx context.Context, label string, silence time.Duration, reads ...liveRead) []result {
	from, want, limit := c.tail, message(0), silence+c.Timeout
	writing, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	results := make([]result, len(reads))
	var readers sync.WaitGroup
	for i, r := range reads {
		readers.Go(func() {
			results[i] = c.measure(ctx, limit, step{name: label + r.name, as: r.as, do: func(ctx context.Context, s *client.Stream) error {
				return await(ctx, s, r.mode, from, want)
			}})
		})
	}
	err := c.appendAfter(writing, silence, want)
	readers.Wait()
	if err != nil && ctx.Err() == nil {
		for i := range results {
			results[i].err = &fault{diagnose(err), err.Error()}
		}
	}
	return results
}

// cleanUp deletes the stream, also if the outcome of the create is unknown.
func (c *checker) cleanUp(ctx context.Context) {
	if c.refused {
		return
	}
	r := c.measure(ctx, c.Timeout, step{name: "delete", as: plain, do: func(ctx context.Context, s *client.Stream) error { return s.Delete(ctx) }})
	if !c.created && errors.Is(r.err, client.ErrNotFound) {
		return
	}
	c.report.add(r)
	if r.err == nil {
		return
	}
	fate := "may exist, and its expiry is unconfirmed: remove it with 'ursula stream delete'"
	if c.expiring {
		fate = fmt.Sprintf("expires in %v", scratchTTL+c.Idle)
	}
	c.report.printf("The scratch stream %s.\n", fate)
}
