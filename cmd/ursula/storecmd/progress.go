package storecmd

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"ursula/core/restore"
)

// progressEvery is the time before the first line of progress, and between the others. A short
// command prints none.
const progressEvery = 10 * time.Second

// showProgress reports the progress of the calls of package restore that get the returned context,
// until stop is called.
func showProgress(ctx context.Context, w io.Writer) (_ context.Context, stop func()) {
	var p restore.Progress
	return restore.WithProgress(ctx, &p), everyNowAndThen(func() {
		if objects, total := p.Done.Load(), p.Total.Load(); total > 0 {
			fmt.Fprintf(w, "progress: %d of %d objects found so far, %d MiB read\n", objects, total, p.Bytes.Load()>>20)
		} else {
			fmt.Fprintln(w, "progress: processing the manifest")
		}
	})
}

// everyNowAndThen calls show every progressEvery, until stop is called.
func everyNowAndThen(show func()) (stop func()) {
	var printer sync.WaitGroup
	done := make(chan struct{})
	printer.Go(func() {
		for tick := time.Tick(progressEvery); ; {
			select {
			case <-done:
				return
			case <-tick:
				show()
			}
		}
	})
	return func() { close(done); printer.Wait() }
}
