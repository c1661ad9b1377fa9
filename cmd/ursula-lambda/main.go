// Command ursula-lambda answers reads of streams as an AWS Lambda function, from the object store
// that has the cold objects of a cluster. It passes all other requests on to edges or nodes.
//
// Settings are the environment variables of `ursula serve`; docs/operate/lambda.md says which ones
// count.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"time"

	awslambda "github.com/aws/aws-lambda-go/lambda"

	"ursula/cmd/ursula/accesspolicy"
	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/filecheck"
	"ursula/core/base/backoff"
	"ursula/edge/lambda"
	"ursula/infra/aws/remotefile"
	"ursula/infra/aws/s3"
	"ursula/infra/otel/tracing"
)

// memory is what the Go runtime tries to stay below, in bytes. The smallest function has 128 MB.
const memory = 56 << 20

func main() {
	debug.SetMemoryLimit(memory)
	handle, err := open(context.Background())
	if err != nil {
		fmt.Fprintln(os.Stderr, "ursula-lambda:", err)
		os.Exit(1)
	}
	awslambda.Start(handle)
}

// open returns the event handler.
func open(ctx context.Context) (func(context.Context, json.RawMessage) (any, error), error) {
	loaded, err := config.LoadForLambda()
	c, log := loaded.Config, loaded.Report(os.Stderr)
	if err != nil {
		return nil, err
	}
	log = slog.New(tracing.Logs(log.Handler()))
	traces, err := openTraces(ctx, c, log)
	if err != nil {
		return nil, err
	}
	archive, err := openArchive(ctx, c, traces) // at the same time as the files
	if err != nil {
		return nil, err
	}
	f, err := openFiles(ctx, &c, log)
	if err != nil {
		return nil, err
	}
	f.policy.Follow(ctx, nil)
	return f.pollBefore(traced(newHandler(c, f.policy.Guard, archive, log), traces)), nil
}

// files are what the access policy depends on. Requests keep them up to date: nothing runs in the
// background of a function that is suspended.
type files struct {
	copies *remotefile.Copies
	policy *accesspolicy.Policy
	log    *slog.Logger
	// alone means that no other server can answer, so the wait for the files does not shorten that
	// for the object store.
	alone bool

	refreshing chan struct{} // holds a value while copies are refreshed
	mu         sync.Mutex    // held while the policy reads them
}

// openFiles reads the files that c names, and makes c name the copies of remote ones.
func openFiles(ctx context.Context, c *config.Config, log *slog.Logger) (*files, error) {
	store := c.Cold.Store
	f := &files{log: log, refreshing: make(chan struct{}, 1), copies: remotefile.New(filepath.Join(os.TempDir(), "ursula"), s3.Options{
		Endpoint:  store.Endpoint,
		Region:    store.Region,
		PathStyle: store.PathStyle,
	})}
	f.alone = len(c.Forwards()) == 0
	filecheck.Place(c, f.copies)
	if err := f.copies.Fetch(ctx); err != nil {
		return nil, err
	}
	var err error
	f.policy, err = accesspolicy.Open(accesspolicy.Options{
		Access:      c.Access,
		AdminSecret: func() string { return "" },
		Now:         time.Now,
		Log:         log,
	})
	return f, f.copies.Explain(err)
}

// filesWait is how long a request waits for the originals of its files. It then goes on with their
// last copies.
const filesWait = 2 * time.Second

// poll reads files again that may have changed.
func (f *files) poll(ctx context.Context) {
	within(ctx, filesWait, f.refreshing, func() { f.copies.Refresh(context.WithoutCancel(ctx), f.log) })
	f.mu.Lock()
	defer f.mu.Unlock()
	f.policy.Poll()
}

// refreshDuring refreshes the copies until an invocation ends, so that a revocation also reaches a
// response that is being streamed. It abandons a refresh at that point, which would otherwise be
// suspended and delay the next request's.
func (f *files) refreshDuring(invocation context.Context) {
	for backoff.Sleep(invocation, time.Second) == nil {
		within(invocation, filesWait, f.refreshing, func() { f.copies.Refresh(invocation, f.log) })
	}
}

// within runs a job while holding the semaphore turn, and returns when the job ends or the time is
// up. A started job keeps running.
func within(ctx context.Context, limit time.Duration, turn chan struct{}, job func()) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case turn <- struct{}{}:
		go func() {
			job()
			<-turn
			cancel()
		}()
	case <-ctx.Done():
	}
	<-ctx.Done()
}

// pollBefore returns a handler of events that polls the files first.
func (f *files) pollBefore(handle func(context.Context, json.RawMessage) (any, error)) func(context.Context, json.RawMessage) (any, error) {
	return func(ctx context.Context, event json.RawMessage) (any, error) {
		if !f.alone {
			ctx = lambda.Arrived(ctx)
		}
		f.poll(ctx)
		go f.refreshDuring(ctx) // the runtime cancels ctx once it has sent the whole response
		return handle(ctx, event)
	}
}
