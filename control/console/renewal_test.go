package console_test

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
)

func TestTheFirstReadHasAnOffsetOfTheStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, text := newBranches(t), []string{"Content-Type", "text/plain"}
		b.send(http.MethodPut, "/acme/log", "first", text...)
		b.store.Renew()
		b.send(http.MethodPost, "/acme/log", strings.Repeat("x", 30_000), text...)
		b.store.Renew()
		b.send(http.MethodPost, "/acme/log", "renewed", text...)
		b.send(http.MethodPut, "/acme/fork", "", append(text, "Stream-Forked-From", "/acme/log")...)
		b.send(http.MethodPost, "/acme/fork", "forked", text...)
		for name, end := range map[string]string{"log": "xrenewed", "fork": "xrenewedforked"} {
			page := b.shows("stream?bucket=acme&name="+name, http.StatusOK, "data-first")
			query := regexp.MustCompile(`data-first="([^"]*)"`).FindStringSubmatch(page)[1]
			w := get(b.streams, "/acme/"+name+"?"+query)
			if w.Code != http.StatusOK || w.Body.Len() != 20_000 || !strings.HasSuffix(w.Body.String(), end) {
				t.Errorf("%s: the read with %s gets %d and %d bytes", name, query, w.Code, w.Body.Len())
			}
		}
	})
}
