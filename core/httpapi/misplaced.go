package httpapi

import (
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"ursula/core/stream"
)

// misplacedWarner warns about a PUT that looks as if it were meant to create a subscription, but
// names a stream. A client sends one if its base URL has segments after the root. The request is
// valid, so it is still carried out.
type misplacedWarner struct {
	log    *slog.Logger
	logged rate.Sometimes // any client can cause the warning
}

func newMisplacedWarner(log *slog.Logger) *misplacedWarner {
	return &misplacedWarner{log: log, logged: rate.Sometimes{Interval: time.Minute}}
}

// check sets the Warning header and logs a warning, if the path of the stream t has
// __ds/subscriptions/ in it.
func (m *misplacedWarner) check(head http.Header, t target) {
	const subscriptions = reserved + "/subscriptions/"
	before, id, found := strings.Cut(t.name.Path(), "/"+subscriptions)
	if !found {
		return
	}
	below := escaped(subscriptions + id)
	text := fmt.Sprintf("this URL names a stream, not a subscription: use %s%s", t.root, below)
	if t.bucket == stream.DefaultBucket {
		bucket := "{bucket}"
		if IsBucketName(before) {
			bucket = before
		}
		text += fmt.Sprintf(", or create a bucket and use %s%s", RootOf(bucket), below)
	}
	head["Warning"] = []string{`299 - "` + text + `"`}
	m.logged.Do(func() {
		m.log.Warn("a client creates a stream with the path of a subscription", "path", t.url(), "hint", text)
	})
}
