package daemon

import (
	"bytes"
	"io"
	"log/slog"
	"sync"
	"time"
)

const (
	// maxQueued limits the bytes that wait for the reader. A single larger write is kept until the
	// next one.
	maxQueued = 1 << 20
	// Writers wait for at most maxWait at once, and for one part in waitShare of the time.
	maxWait   = 100 * time.Millisecond
	waitShare = 100
	// Flush gives up on a reader that takes nothing for flushIdleTimeout, and on any reader after
	// flushTimeout.
	flushIdleTimeout = 2 * time.Second
	flushTimeout     = 10 * time.Second
)

// Output is a writer of whole lines that never fails and is safe for concurrent use.
//
// While its destination keeps up, Write returns after the lines are written, so that a crash does
// not lose the lines that explain it. Otherwise lines are queued, and the oldest are dropped when
// the queue is full. Lines that the destination refuses are dropped too. A log record with their
// number takes their place.
type Output struct {
	to       io.Writer
	progress chan struct{} // signalled after each write to the destination

	mu         sync.Mutex
	queue      [][]byte
	queued     int           // bytes in queue
	idle       chan struct{} // closed when the queue has drained; nil while no goroutine drains it
	credit     time.Duration // how long writers may still wait
	credited   time.Time     // when credit was last raised
	dropped    int64
	unreported int64
	logger     func(io.Writer) *slog.Logger

	torn bool // the destination ends in an incomplete line; only the draining goroutine uses it
}

// NewOutput returns an Output that writes to w.
func NewOutput(w io.Writer) *Output {
	return &Output{
		to: w, progress: make(chan struct{}, 1), credit: maxWait, credited: time.Now(),
		logger: func(w io.Writer) *slog.Logger { return slog.New(slog.NewTextHandler(w, nil)) },
	}
}

// OutputOf returns w if it is an Output, and otherwise a new one that writes to w.
func OutputOf(w io.Writer) *Output {
	if o, ok := w.(*Output); ok {
		return o
	}
	return NewOutput(w)
}

// ReportWith sets the format of the record about dropped lines. The default is slog's text format.
func (o *Output) ReportWith(logger func(io.Writer) *slog.Logger) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.logger = logger
}

// Dropped returns the number of lines dropped so far.
func (o *Output) Dropped() int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.dropped
}

// Write implements io.Writer.
func (o *Output) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	o.mu.Lock()
	for len(o.queue) > 0 && o.queued+len(p) > maxQueued {
		o.drop(o.pop())
	}
	o.queue, o.queued = append(o.queue, bytes.Clone(p)), o.queued+len(p)
	if o.idle != nil { // the destination is behind
		o.mu.Unlock()
		return len(p), nil
	}
	idle, now := make(chan struct{}), time.Now()
	wait := min(maxWait, o.credit+now.Sub(o.credited)/waitShare)
	o.idle, o.credit, o.credited = idle, wait, now
	o.mu.Unlock()

	go o.drain()
	if wait > 0 {
		select {
		case <-idle:
		case <-time.After(wait):
		}
		o.mu.Lock()
		o.credit -= min(wait, time.Since(now))
		o.mu.Unlock()
	}
	return len(p), nil
}

// Flush waits for the queued lines to be written, as long as the destination makes progress.
func (o *Output) Flush() {
	o.mu.Lock()
	idle := o.idle
	o.mu.Unlock()
	for timeout := time.After(flushTimeout); idle != nil; {
		select {
		case <-o.progress:
		case <-idle:
			return
		case <-time.After(flushIdleTimeout):
			return
		case <-timeout:
			return
		}
	}
}

// drain writes the queue to the destination, and returns when it is empty.
func (o *Output) drain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.queue) > 0 {
		lines, missing, logger := o.pop(), o.unreported, o.logger
		o.mu.Unlock()
		reported := missing == 0 || o.send(report(logger, missing))
		sent := reported && o.send(lines)
		o.mu.Lock()
		if reported {
			o.unreported -= missing
		}
		if !sent {
			o.drop(lines)
		}
	}
	close(o.idle)
	o.idle = nil
}

// send writes to the destination, and reports whether it took everything.
func (o *Output) send(lines []byte) bool {
	if o.torn {
		lines = append([]byte{'\n'}, lines...)
	}
	n, err := o.to.Write(lines)
	if n > 0 {
		o.torn = err != nil && lines[n-1] != '\n'
	}
	select {
	case o.progress <- struct{}{}:
	default:
	}
	return err == nil
}

// report returns the record about dropped lines. It is an error, so that no log level hides it.
func report(logger func(io.Writer) *slog.Logger, lines int64) []byte {
	var record bytes.Buffer
	logger(&record).Error("log lines were dropped: the output was blocked or failed", "lines", lines)
	return record.Bytes()
}

func (o *Output) pop() []byte {
	oldest := o.queue[0]
	o.queue[0] = nil
	o.queue, o.queued = o.queue[1:], o.queued-len(oldest)
	return oldest
}

func (o *Output) drop(lines []byte) {
	n := int64(max(1, bytes.Count(lines, []byte{'\n'})))
	o.dropped, o.unreported = o.dropped+n, o.unreported+n
}
