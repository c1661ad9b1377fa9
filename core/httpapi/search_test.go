package httpapi

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"ursula/core/store"
	"ursula/core/stream"
)

// searchingReader takes a place for each read, as the search of a cold page does.
type searchingReader struct{ store.Reader }

func (s searchingReader) Read(ctx context.Context, name stream.Name, q store.ReadRequest) (*store.Page, error) {
	if q.Searches != nil {
		release, err := q.Searches.Acquire(ctx)
		if err != nil {
			return nil, err
		}
		defer release()
	}
	return s.Reader.Read(ctx, name, q)
}

func TestOnlyColdReadsQueueToSearch(t *testing.T) {
	for _, query := range []string{"max_bytes=200000", "live=sse", "live=long-poll"} {
		for _, cold := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				message := jsonString(1<<20 + 1)
				s := serveChats(t, 1, message+messageEnd, 2<<20)
				reads := s.h.reads
				if cold {
					r := searchingReader{s.store}
					reads.reader, reads.sse.reader, reads.polls.reader = r, r, r
				}
				others := reads.pages.searches.budget.Claim("others", nil)
				others.TryGrow(minSearches)
				done := make(chan bool, 1)
				go func() {
					res, err := s.client.Get("http://x" + Root + s.names[0] + "?offset=-1&" + query)
					if err != nil {
						done <- false
						return
					}
					defer res.Body.Close()
					body, _ := io.ReadAll(res.Body)
					done <- res.StatusCode == http.StatusOK && strings.Contains(string(body), message)
				}()
				synctest.Wait()
				if waits := len(done) == 0; waits != cold {
					t.Errorf("%s: cold is %v, but waiting is %v", query, cold, waits)
				}
				if others.Release(); !<-done {
					t.Errorf("%s: the message did not arrive", query)
				}
			})
		}
	}
}
