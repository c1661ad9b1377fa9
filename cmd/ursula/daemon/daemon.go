// Package daemon protects a long-running command from the terminal, pipe or file that takes its
// output.
//
// A reader that has gone, or has stopped reading, costs lines of output and nothing else. The
// package does not cover the trace of a crash, which the Go runtime writes to standard error
// itself.
package daemon

import (
	"context"
	"io"
	"log"
	"os"
	"os/signal"
	"sync"
	"syscall"
)

// Run calls command with an Output in front of each writer, flushes both, and returns the command's
// exit code. SIGHUP cancels the command's context. Run changes the process for good, so only main
// may call it.
func Run(ctx context.Context, stdout, stderr io.Writer, command func(ctx context.Context, stdout, stderr io.Writer) int) int {
	// Go exits at a broken pipe on descriptor 1 or 2 unless SIGPIPE is handled. Child processes
	// would inherit signal.Ignore.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		// A closing terminal can send SIGHUP twice, and systemd sends it after SIGTERM, so it stays
		// handled until the exit.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stop()
	}
	out, errs := NewOutput(stdout), NewOutput(stderr)
	log.SetOutput(errs) // net/http and other libraries fall back on it
	code := command(ctx, out, errs)
	var flushes sync.WaitGroup
	flushes.Go(out.Flush)
	flushes.Go(errs.Flush)
	flushes.Wait()
	return code
}
