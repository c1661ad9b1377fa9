package console

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/httpapi/access"
)

const (
	titlesAtOnce = 16
	// titlesTimeout is how long a list waits for titles. It is shown without those that are late.
	titlesTimeout = time.Second
	// longestTitle is how many characters of a title a list shows.
	longestTitle = 120
)

// titleAttributes returns the attributes of a stream that has only a title. It keeps invalid UTF-8, for the protocol's
// handler to refuse; package json would replace it.
func titleAttributes(title string) string {
	text := []byte(`{"title":"`)
	for _, c := range []byte(title) {
		if c < ' ' || c == '"' || c == '\\' || c == 0x7f {
			text = fmt.Appendf(text, `\u%04x`, c)
		} else {
			text = append(text, c)
		}
	}
	return string(text) + `"}`
}

// title returns the title in a stream's attributes, or "". The request belongs to one that has counted against the person's limits.
func (c *Console) title(r *http.Request, bucket, name string) string {
	var attributes struct{ Title string }
	if a := c.ask(access.Further(r), http.MethodGet, attributesPath(bucket, name), nil); a.status == http.StatusOK {
		_ = json.Unmarshal(a.body.Bytes(), &attributes) // no title
	}
	return attributes.Title
}

// addTitles looks up the titles of a page of streams.
func (c *Console) addTitles(r *http.Request, bucket string, streams []listed) {
	ctx, cancel := context.WithTimeout(r.Context(), titlesTimeout)
	defer cancel()
	r = r.WithContext(ctx)
	var all errgroup.Group
	all.SetLimit(titlesAtOnce)
	for i := range streams {
		all.Go(func() error {
			title := []rune(c.title(r, bucket, streams[i].Name))
			if len(title) > longestTitle {
				title = append(title[:longestTitle], '…')
			}
			streams[i].title = string(title)
			return nil
		})
	}
	_ = all.Wait() // none fails
}
