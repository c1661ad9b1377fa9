package lean

import (
	"net/http"
	"sync/atomic"
	"time"
)

// date caches the Date field of the current second for all connections. The zero value
// is ready.
type date struct{ current atomic.Pointer[second] }

type second struct {
	unix int64
	line string
}

// line returns the field with its line end.
func (d *date) line() string {
	now := time.Now()
	if s := d.current.Load(); s != nil && s.unix == now.Unix() {
		return s.line
	}
	s := &second{now.Unix(), "Date: " + now.UTC().Format(http.TimeFormat) + "\r\n"}
	d.current.Store(s)
	return s.line
}
