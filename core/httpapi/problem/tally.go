package problem

import (
	"cmp"
	"log/slog"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"
)

const (
	// maxKinds limits the cardinality of a Tally, because a relayed response may have any code.
	// Further kinds get the code "other", which adds at most one kind for each route and status
	// class.
	maxKinds = 256

	// Minimum intervals between log lines of one kind. Server errors are logged more often, because
	// one code may have several causes.
	clientSamplePause = time.Minute
	serverSamplePause = 10 * time.Second

	// maxLogged limits the bytes of a path and of a cause in the log. Clients choose both.
	maxLogged = 1024
)

// Kind is the set of labels by which a Tally counts refusals.
type Kind struct {
	Route string
	Class int // the status divided by 100
	Code  string
}

// Tally counts refusals, and logs a sample of each kind. Methods may be called concurrently.
type Tally struct {
	log *slog.Logger

	mu     sync.Mutex
	counts map[Kind]int64
	logged map[Kind]sample
}

// sample is the last refusal of a kind that was logged.
type sample struct {
	at    time.Time
	count int64 // the kind's total at that time
}

// NewTally returns an empty Tally.
func NewTally(log *slog.Logger) *Tally {
	return &Tally{log: log, counts: make(map[Kind]int64), logged: make(map[Kind]sample)}
}

// Add counts the refusal of r, and may log it. The log omits the query, which may contain a
// credential.
func (t *Tally) Add(route string, r *http.Request, refusal Refusal) {
	level, pause := slog.LevelInfo, clientSamplePause
	if refusal.Status >= http.StatusInternalServerError {
		level, pause = slog.LevelWarn, serverSamplePause
	}
	code := cmp.Or(refusal.Code, "other")
	count := t.count(Kind{route, refusal.Status / 100, code}, pause)
	if count == 0 {
		return
	}
	cause := ""
	if refusal.Cause != nil {
		cause = refusal.Cause.Error()
	}
	t.log.Log(r.Context(), level, "request refused", "code", code, "status", refusal.Status, "count", count,
		"method", r.Method, "path", shorten(r.URL.Path), "error", shorten(cause))
}

// count counts a refusal. If a sample is due, it returns the number of refusals since the last one,
// and otherwise 0.
func (t *Tally) count(kind Kind, pause time.Duration) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.counts[kind] == 0 && len(t.counts) >= maxKinds {
		kind.Code = "other"
	}
	t.counts[kind]++
	last := t.logged[kind]
	if last.count > 0 && time.Since(last.at) < pause {
		return 0
	}
	t.logged[kind] = sample{time.Now(), t.counts[kind]}
	return t.counts[kind] - last.count
}

func shorten(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxLogged)], "") }

// Counts returns the number of refusals of each kind that has occurred.
func (t *Tally) Counts() map[Kind]int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.counts)
}

// Observe wraps w so that an error response to r is counted.
func (t *Tally) Observe(route string, w http.ResponseWriter, r *http.Request) http.ResponseWriter {
	return &tallied{w, t, route, r}
}

// Handler counts the refusals of next.
func (t *Tally) Handler(route string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { next.ServeHTTP(t.Observe(route, w, r), r) })
}

type tallied struct {
	http.ResponseWriter
	tally   *Tally
	route   string
	request *http.Request
}

// Refused implements Observer.
func (w *tallied) Refused(refusal Refusal) { w.tally.Add(w.route, w.request, refusal) }

// Unwrap is how http.ResponseController finds the writer.
func (w *tallied) Unwrap() http.ResponseWriter { return w.ResponseWriter }
