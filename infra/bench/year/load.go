package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/infra/bench"
)

const plainText = "Content-Type: text/plain\r\n"

// writer writes one stream after another.
type writer struct {
	*client
	appends int           // appends per stream; with none, the creates are measured instead
	pause   time.Duration // the mean, between two appends
	took    []time.Duration
	written bytes.Buffer // the lines for verify
}

func runLoad(t bench.Target, args []string) error {
	flags := flag.NewFlagSet("load", flag.ExitOnError)
	count := flags.Int("writers", 100, "number of writers")
	appends := flags.Int("appends", 1000, "appends to each stream; 0: measure creates")
	pause := flags.Duration("pause", 0, "mean pause between two appends of a writer")
	duration := flags.Duration("duration", 24*time.Hour, "how long to write, unless SIGTERM comes first")
	file := flags.String("json", "", "file for the report")
	_ = flags.Parse(args) // it exits on errors

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, *duration)
	defer cancel()
	var writers []*writer
	for i := range *count {
		writers = append(writers, &writer{client: newClient(t, i), appends: *appends, pause: *pause})
	}
	finish := bench.Meter(t)
	all, ctx := errgroup.WithContext(ctx)
	for _, w := range writers {
		all.Go(func() error { return w.run(ctx) })
	}
	if err := all.Wait(); err != nil {
		return err
	}
	var took []time.Duration
	for _, w := range writers {
		took = append(took, w.took...)
	}
	if len(took) == 0 {
		return errors.New("nothing was written")
	}
	result := bench.Result{Workload: "year", Target: t.Name, URL: t.URL, Figures: finish(int64(len(took)))}
	slices.Sort(took)
	result.Figures = append(result.Figures,
		bench.Figure{Name: "latency p99", Value: took[len(took)*99/100].Seconds() * 1000, Unit: "ms"},
		bench.Figure{Name: "latency max", Value: took[len(took)-1].Seconds() * 1000, Unit: "ms"})
	for _, w := range writers {
		if _, err := w.written.WriteTo(os.Stdout); err != nil {
			return err
		}
	}
	report := bench.NewReport("yes")
	report.Results = []bench.Result{result}
	var text bytes.Buffer
	return errors.Join(report.WriteJSON(&text), os.WriteFile(*file, text.Bytes(), 0o666))
}

func uuid() string {
	return fmt.Sprintf("%08x-%04x-%04x-%04x-%012x", rand.Uint32(), rand.N(1<<16), rand.N(1<<16), rand.N(1<<16), rand.Uint64N(1<<48))
}

// run finishes its last request after ctx is done, so that it knows the content of every stream.
func (w *writer) run(ctx context.Context) error {
	defer w.close()
	for ctx.Err() == nil {
		// These names lie among the aged ones in the index, but the subscription does not select
		// them.
		path, content := "runs/"+uuid()+"/live", sha256.New()
		send := func(method, headers string, measured bool) error {
			body, began := strings.Repeat(uuid()+"\n", 3), time.Now()
			_, _, err := w.do(method, path, headers, body)
			if measured {
				w.took = append(w.took, time.Since(began))
			}
			_, _ = io.WriteString(content, body) // never fails
			return err
		}
		if err := send("PUT", plainText, w.appends == 0); err != nil {
			return err
		}
		producer := plainText + "Producer-Id: " + uuid() + "\r\nProducer-Epoch: 0\r\n"
		for seq := 0; seq < w.appends && ctx.Err() == nil; seq++ {
			if w.pause > 0 {
				time.Sleep(rand.N(2 * w.pause))
			}
			if err := send("POST", fmt.Sprintf("%sProducer-Seq: %d\r\n", producer, seq), true); err != nil {
				return err
			}
		}
		fmt.Fprintf(&w.written, "%s %x\n", path, content.Sum(nil))
	}
	return nil
}
