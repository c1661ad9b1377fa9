package daemon

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// slow returns a destination that takes a given time for each write.
func slow(to io.Writer, delay time.Duration) io.Writer {
	return writerFunc(func(p []byte) (int, error) {
		time.Sleep(delay)
		return to.Write(p)
	})
}

func TestLinesAreWrittenBeforeWriteReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got, want bytes.Buffer
		o := NewOutput(slow(&got, time.Millisecond))
		for i := range 1000 {
			fmt.Fprintln(io.MultiWriter(o, &want), i)
			if got.String() != want.String() {
				t.Fatalf("a crash would lose line %d", i)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestBlockedDestinationLosesTheOldestLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lines, size = 5000, 1024
		var got bytes.Buffer
		unblocked := make(chan struct{})
		o := NewOutput(writerFunc(func(p []byte) (int, error) {
			<-unblocked
			return got.Write(p)
		}))
		o.ReportWith(func(w io.Writer) *slog.Logger { return slog.New(slog.NewJSONHandler(w, nil)) })
		line := func(i int) string { return fmt.Sprintf("%0*d", size-1, i) }
		start := time.Now()
		for i := range lines {
			fmt.Fprintln(o, line(i))
		}
		o.Flush()
		if waited := time.Since(start); waited != maxWait+flushIdleTimeout {
			t.Errorf("writing and flushing took %v", waited)
		}
		const dropped = lines - 1 - maxQueued/size
		if o.Dropped() != dropped {
			t.Errorf("dropped %d lines, want %d", o.Dropped(), dropped)
		}

		close(unblocked)
		o.Flush()
		written := strings.Split(strings.TrimSuffix(got.String(), "\n"), "\n")
		var record struct{ Lines int }
		if err := json.Unmarshal([]byte(written[1]), &record); err != nil || record.Lines != dropped {
			t.Errorf("the gap has %.200q (%v)", written[1], err)
		}
		if written[0] != line(0) || len(written) != 2+maxQueued/size {
			t.Fatalf("got %d lines", len(written))
		}
		for i, text := range written[2:] {
			if text != line(1+dropped+i) {
				t.Fatalf("line %d after the gap is %s", i, strings.TrimLeft(text, "0"))
			}
		}
	})
}

func TestSlowDestinationTakesLittleOfTheWritersTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lines, pause = 1000, maxWait
		var got bytes.Buffer
		o := NewOutput(slow(&got, maxWait*9/10))
		start := time.Now()
		for range lines {
			time.Sleep(pause)
			fmt.Fprintln(o, "line")
		}
		if total := time.Since(start); total-lines*pause > maxWait+total/waitShare {
			t.Errorf("writers waited for %v of %v", total-lines*pause, total)
		}
		o.Flush()
		if n := strings.Count(got.String(), "line\n"); n != lines {
			t.Errorf("got %d lines, want %d", n, lines)
		}
	})
}

func TestFlushWaitsForASlowDestinationButNotForEver(t *testing.T) {
	for lines, want := range map[int]time.Duration{5: 5 * time.Second, 60: maxWait + flushTimeout} {
		synctest.Test(t, func(t *testing.T) {
			o, start := NewOutput(slow(io.Discard, time.Second)), time.Now()
			for range lines {
				fmt.Fprintln(o, "line")
			}
			o.Flush()
			if waited := time.Since(start); waited != want {
				t.Errorf("%d lines: waited for %v, want %v", lines, waited, want)
			}
			time.Sleep(time.Minute) // lets the queue drain
		})
	}
}

// TestFailedWritesAreReportedLater fills the disk of a log file in the middle of a line.
func TestFailedWritesAreReportedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got bytes.Buffer
		free := len("one\ntw")
		o := NewOutput(writerFunc(func(p []byte) (int, error) {
			n, _ := got.Write(p[:min(free, len(p))])
			if free -= n; n < len(p) {
				return n, syscall.ENOSPC
			}
			return n, nil
		}))
		for _, text := range []string{"one\n", "two\n", "three\nfour\n"} {
			if n, err := io.WriteString(o, text); n != len(text) || err != nil {
				t.Errorf("Write = %d, %v", n, err)
			}
		}
		free = 1 << 20
		io.WriteString(o, "five\nsix\n")
		io.WriteString(o, "seven\n")
		if text := got.String(); !strings.HasPrefix(text, "one\ntw\ntime=") || !strings.HasSuffix(text, " lines=3\nfive\nsix\nseven\n") || o.Dropped() != 3 {
			t.Errorf("dropped %d lines, and wrote %q", o.Dropped(), text)
		}
	})
}
