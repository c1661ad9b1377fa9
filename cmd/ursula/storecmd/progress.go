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
		if p.Total.Load() > 0 {
			printObjectProgress(w, &p)
		} else {
			fmt.Fprintln(w, "progress: processing the manifest")
		}
	})
}

func printObjectProgress(w io.Writer, p *restore.Progress) {
	fmt.Fprintf(w, "progress: %d of %d objects found so far, %d MiB read\n", p.Done.Load(), p.Total.Load(), p.Bytes.Load()>>20)
}

// showRestore reports the steps of a restore until stop is called.
func showRestore(w io.Writer, p *restore.Progress) (stop func()) {
	return everyNowAndThen(func() {
		status := p.Status()
		if status.Step == restore.Copying {
			printObjectProgress(w, p)
		}
		if status.Step != restore.Idle {
			fmt.Fprintln(w, "progress:", describeStatus(status))
		}
	})
}

func describeStatus(s restore.Status) string {
	text := string(s.Step)
	if s.Step != restore.Copying && s.Total > 0 {
		text += fmt.Sprintf(", %d of %d streams", s.Done, s.Total)
	}
	switch {
	case s.Left >= 10*time.Minute:
		return fmt.Sprintf("%s, about %d min left", text, s.Left.Round(time.Minute)/time.Minute)
	case s.Left > 0:
		return fmt.Sprintf("%s, about %s left", text, max(s.Left.Round(time.Second), time.Second))
	}
	return text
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
