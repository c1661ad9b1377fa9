package client

import (
	"context"
	"log/slog"
	"reflect"
	"regexp"
	"runtime"
	"sync"
	"time"
)

// topic is a kind of warning.
type topic int

const (
	topicRetry topic = iota
	topicFull
	topicRoot
	topicPool
	topics // the number of topics
)

// warnInterval is the least time between two logged warnings of one topic.
const warnInterval = time.Minute

// warner delivers the warnings of a Stream, or of a Bucket and its streams.
//
// The application's logger may write to a stream. The call that causes a warning may then hold the
// logger's lock, and the warning may cause further calls that fail. So warnings are logged by
// another goroutine, at most one for each topic, and calls on that goroutine log none.
type warner struct {
	hook func(string) // Options.OnWarning; may be nil

	mu      sync.Mutex
	logging [topics]bool
	logged  [topics]time.Time // when the logger last returned
	advised [topics]bool
}

// advise reports a likely mistake of the application, once.
func (w *warner) advise(t topic, message string) {
	w.mu.Lock()
	repeated := w.advised[t]
	w.advised[t] = true
	w.mu.Unlock()
	switch {
	case repeated:
	case w.hook != nil:
		w.hook(message)
	default:
		w.log(context.Background(), t, message)
	}
}

// log passes a warning to slog's default logger without waiting for it. It drops one that follows
// another of its topic too soon.
func (w *warner) log(ctx context.Context, t topic, message string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.logging[t] || !w.logged[t].IsZero() && time.Since(w.logged[t]) < warnInterval || calledBy(emit) {
		return
	}
	w.logging[t] = true
	logger := slog.Default()
	go func() {
		emit(context.WithoutCancel(ctx), logger, message, args)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.logging[t], w.logged[t] = false, time.Now()
	}()
}

func emit(ctx context.Context, logger *slog.Logger, message string, args []any) {
	logger.WarnContext(ctx, "ursula: "+message, args...)
}

// calledBy reports whether a function is on the stack. Nothing else shows that a call comes from a
// logger's writer, because an io.Writer gets no context.
func calledBy(function any) bool {
	name := runtime.FuncForPC(reflect.ValueOf(function).Pointer()).Name()
	var callers [256]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	for {
		frame, more := frames.Next()
		if frame.Function == name || !more {
			return frame.Function == name
		}
	}
}

// secrets matches the user and the query of a URL, and tokens. An error of Options.Renew or of a
// redirect may have them.
var secrets = regexp.MustCompile(`(://)[^\s/]*@|\?[^\s"]+|(token=|Bearer )[^\s"]+`)

func withoutSecrets(text string) string { return secrets.ReplaceAllString(text, "$1$2") }
