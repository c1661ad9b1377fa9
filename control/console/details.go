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
	// detailsTimeout is how long a list waits for the details of its rows. It is shown without those that are late.
	detailsTimeout = time.Second
)

// lookUp calls find for each of a list's rows, concurrently, with a request that ends in time.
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

// fetch decodes a document that a page can do without, and reports whether it has. The request belongs to one that has counted
// against the person's limits.
func (c *Console) fetch(r *http.Request, path string, query url.Values, into any) bool {
	a := c.ask(access.Further(r), http.MethodGet, path, query)
	return a.status == http.StatusOK && json.Unmarshal(a.body.Bytes(), into) == nil
}

// isTyping reports whether a script asks for a page while the person types. It takes only the results from it.
func isTyping(r *http.Request) bool { return r.Header.Get("Sec-Fetch-Dest") == "empty" }
