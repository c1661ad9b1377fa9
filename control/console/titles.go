package console

import (
	"fmt"
	"net/http"
)

// maxTitle is how many characters of a title a list shows.
const maxTitle = 120

// titleAttributes returns the attributes of a stream that has only a title. It keeps invalid UTF-8,
// for the protocol's handler to refuse; package json would replace it.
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

// title returns the title in a stream's attributes, or "".
func (c *Console) title(r *http.Request, bucket, name string) string {
	var attributes struct{ Title string }
	c.fetch(r, attributesPath(bucket, name), nil, &attributes)
	return attributes.Title
}

// addTitles looks up the titles of a page of streams.
func (c *Console) addTitles(r *http.Request, bucket string, streams []listedStream) {
	lookUp(r, len(streams), func(r *http.Request, i int) {
		title := []rune(c.title(r, bucket, streams[i].Name))
		if len(title) > maxTitle {
			title = append(title[:maxTitle], '…')
		}
		streams[i].title = string(title)
	})
}
