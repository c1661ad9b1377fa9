package streamcopy

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/core/client"
)

const (
	progressEvery = time.Second

	// maxListed bounds the streams that the summary lists for each event. All are reported when it
	// happens.
	maxListed = 1000
)

// event is something that happens to a stream, and that the summary lists.
type event string

const (
	deleted   event = "the source was deleted"
	recreated event = "the source was recreated"
	restored  event = "the source was restored"
	trimmed   event = "the source is trimmed"
	removed   event = "the copy was deleted"
	unmatched event = "has no source, and stays"
	failed    event = "not copied"
)

// summary prints the messages of a job, and counts what it does. Its methods may be called
// concurrently.
type summary struct {
	out, messages io.Writer

	mu             sync.Mutex
	copied, failed int
	gone           int // streams whose source and destination are both deleted
	read, appended int64
	reported       time.Time
	streams        map[event]map[string]bool
	unlisted       map[event]int
	said           sync.Map // the messages of warnAll
}

func newSummary(out, messages io.Writer) *summary {
	return &summary{out: out, messages: messages, reported: time.Now(), streams: make(map[event]map[string]bool), unlisted: make(map[event]int)}
}

func (s *summary) printf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(s.messages, "ursula: "+format+"\n", args...)
}

// list adds a stream to the list of an event, and reports whether it is new there.
func (s *summary) list(e event, path string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.streams[e][path]:
		return false
	case s.streams[e] == nil:
		s.streams[e] = map[string]bool{path: true}
	case len(s.streams[e]) < maxListed:
		s.streams[e][path] = true
	default:
		s.unlisted[e]++
	}
	return true
}

// finish counts the last result of a stream.
func (s *summary) finish(t *transfer, err error) {
	if err != nil {
		t.report.fail(err)
		s.list(failed, t.report.path)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err != nil:
		s.failed++
	case t.state == gone:
		s.gone++
	default:
		s.copied++
		fmt.Fprintf(s.out, "%s\t%s\t%s\n", t.report.path, t.cursor.at, t.cursor.mirror.at)
	}
}

// print prints the summary. Nothing else may use it any more.
func (s *summary) print() {
	s.printf("%d copied and verified, %d failed; %s read, %s appended", s.copied, s.failed, size(s.read), size(s.appended))
	for _, e := range []event{deleted, recreated, restored, trimmed, removed, unmatched, failed} {
		for _, path := range slices.Sorted(maps.Keys(s.streams[e])) {
			s.printf("  %s: %s", e, path)
		}
		if more := s.unlisted[e]; more > 0 {
			s.printf("  %s: %d more, which are named above", e, more)
		}
	}
	if s.copied > 0 {
		s.printf("offsets differ from the source's: readers must not use their old ones")
	}
}

// reporter reports about one stream.
type reporter struct {
	summary *summary
	path    string // on the source
	warned  []string
}

func (r *reporter) warn(format string, args ...any) {
	r.summary.printf("%s: %s", r.path, fmt.Sprintf(format, args...))
}

func (r *reporter) warnOnce(message string) {
	if !slices.Contains(r.warned, message) {
		r.warned = append(r.warned, message)
		r.warn("%s", message)
	}
}

// warnAll reports something that concerns all streams, once.
func (r *reporter) warnAll(message string) {
	if _, said := r.summary.said.LoadOrStore(message, true); !said {
		r.summary.printf("%s", message)
	}
}

// fail reports why the stream is not copied.
func (r *reporter) fail(err error) {
	if errors.Is(err, errNoBucket) {
		r.warnAll(err.Error())
	} else {
		r.warn("%v", err)
	}
}

// note reports an event, with a detail that may be empty. Trims recur, and are reported once.
func (r *reporter) note(e event, format string, args ...any) {
	if r.summary.list(e, r.path) || e != trimmed {
		r.warn("%s", strings.TrimSuffix(string(e)+": "+fmt.Sprintf(format, args...), ": "))
	}
}

func (r *reporter) noteTrimmed(first client.Offset) {
	r.note(trimmed, "the copy lacks data before offset %s, and numbers its records differently", first)
}

// count counts bytes that were appended, or else compared.
func (r *reporter) count(bytes int64, appended bool) {
	s := r.summary
	s.mu.Lock()
	defer s.mu.Unlock()
	if appended {
		s.appended += bytes
	}
	s.read += bytes
	if time.Since(s.reported) >= progressEvery {
		s.reported = time.Now()
		fmt.Fprintf(s.messages, "ursula: %s read so far\n", size(s.read))
	}
}

func size(bytes int64) string {
	switch {
	case bytes < 1e3:
		return fmt.Sprintf("%d B", bytes)
	case bytes < 1e6:
		return fmt.Sprintf("%.1f kB", float64(bytes)/1e3)
	}
	return fmt.Sprintf("%.1f MB", float64(bytes)/1e6)
}
