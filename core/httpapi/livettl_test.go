package httpapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/httpapi/httpapitest"
	"ursula/core/stream"
)

func TestALiveReaderRenewsOnlyASlidingTTL(t *testing.T) {
	const lifetime = 6 * time.Second
	for name, c := range map[string]struct {
		method, path, body string
		absolute, kept     bool
	}{
		"SSE":               {method: "GET", path: "s?offset=-1&live=sse", kept: true},
		"long-poll":         {method: "GET", path: "s?offset=now&live=long-poll", kept: true},
		"list":              {method: "POST", path: followPath, body: listOf("s"), kept: true},
		"prefix":            {method: "GET", path: followPath},
		"Stream-Expires-At": {method: "GET", path: "s?offset=-1&live=sse", absolute: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				st := httpapitest.New()
				h := newHandler(st, nil)
				create := stream.Command{Op: stream.OpCreate, Name: nameOf("s"), ContentType: plainText}
				create.Expiry.TTL = int64(lifetime.Seconds())
				if c.absolute {
					create.Expiry = stream.Expiry{TTL: -1, ExpiresAt: time.Now().Add(lifetime).UnixMilli()}
				}
				if _, err := st.Create(t.Context(), &create); err != nil {
					t.Fatal(err)
				}
				exists := func() bool {
					_, err := st.Head(t.Context(), create.Name)
					return err == nil
				}
				ctx, leave := context.WithCancel(t.Context())
				w := httptest.NewRecorder()
				go h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, c.method, Root+c.path, strings.NewReader(c.body)))
				time.Sleep(5 * lifetime)
				if exists() != c.kept {
					t.Errorf("with a live reader, the stream exists: %v", !c.kept)
				}
				leave()
				time.Sleep(2 * lifetime)
				synctest.Wait()
				if exists() || w.Code != http.StatusOK && name != "long-poll" {
					t.Errorf("after a read with status %d, the stream exists: %v", w.Code, exists())
				}
			})
		})
	}
}
