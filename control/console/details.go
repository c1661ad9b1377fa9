package console

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/httpapi/access"
)

const (
	detailsAtOnce = 16
	// detailsTimeout is how long a list waits for the details of its rows. It is shown without
	// those that are late.
	detailsTimeout = time.Second
)

// lookUp calls find concurrently for each row of a list, with a request that is canceled after
// detailsTimeout.
func lookUp(r *http.Request, rows int, find func(r *http.Request, row int)) {
	ctx, cancel := context.WithTimeout(r.Context(), detailsTimeout)
	defer cancel()
	r = r.WithContext(ctx)
	var all errgroup.Group
	all.SetLimit(detailsAtOnce)
	for row := range rows {
		all.Go(func() error {
			find(r, row)
			return nil
		})
	}
	_ = all.Wait() // none fails
}

// fetch gets and decodes an optional document, and reports whether it succeeded. It is part of a
// request that has already counted against the user's limits.
func (c *Console) fetch(r *http.Request, path string, query url.Values, into any) bool {
	a := c.ask(access.Subsequent(r), http.MethodGet, path, query)
	return a.status == http.StatusOK && json.Unmarshal(a.body.Bytes(), into) == nil
}

// isTyping reports whether r comes from the live search, which uses only the page's results.
func isTyping(r *http.Request) bool { return r.Header.Get("Sec-Fetch-Dest") == "empty" }
