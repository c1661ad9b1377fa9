package httpapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/feed"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/store"
	"ursula/core/stream"
)

// slowClient receives a response only as far as the test reads it.
type slowClient struct {
	*httptest.ResponseRecorder
	to io.Writer
}

func (c slowClient) Write(p []byte) (int, error) { return c.to.Write(p) }

// readSlowly begins a request, and returns its events. leave ends it.
func readSlowly(t *testing.T, h *Handler, method, path, body string) (events reports, leave func()) {
	ctx, cancel := context.WithCancel(t.Context())
	r, w := io.Pipe()
	go func() {
		defer w.Close()
		h.ServeHTTP(slowClient{httptest.NewRecorder(), w}, httptest.NewRequestWithContext(ctx, method, Root+path, strings.NewReader(body)))
	}()
	return reports{sseReader: newSSEReader(t, r)}, func() {
		cancel()
		_ = r.Close()
		synctest.Wait()
	}
}

// confirmations counts the reads that a node would confirm with the leader.
type confirmations struct {
	*httpapitest.Store
	atomic.Int64
}

func (c *confirmations) Read(ctx context.Context, name stream.Name, q store.ReadRequest) (*store.Page, error) {
	if seen, _ := q.CatchUp.Confirmed(c.Store); seen == nil {
		c.Add(1)
	}
	return c.Store.Read(ctx, name, q)
}

// gaps is a feed that keeps its consumer, so that a test can report changes to it.
type gaps struct {
	*feed.Feed
	consumer feed.Consumer
}

func (g *gaps) Follow(c feed.Consumer) *feed.Follower {
	g.consumer = c
	return g.Feed.Follow(c)
}

func TestWhenACatchUpIsConfirmed(t *testing.T) {
	for _, request := range [][3]string{{http.MethodGet, "s?offset=-1&live=sse", ""}, {http.MethodPost, followPath, listOf("s")}} {
		for _, test := range []struct {
			meanwhile   string
			least, most int64
		}{{"nothing", 2, 2}, {"append", 2, 5}, {"gap", 3, 3}, {"wait", 3, 3}, {"deletion", 3, 99}, {"leave", 1, 1}} {
			synctest.Test(t, func(t *testing.T) {
				st := httpapitest.New()
				createIn(t, st, "text/plain")
				push(t, st, "s", "text/plain", strings.Repeat("x", 30*store.PieceBytes), false)
				asked, changes := &confirmations{Store: st}, &gaps{Feed: st.Feed}
				h := newHandler(st, func(o *Options) { o.Reader, o.Changes = asked, changes })
				events, leave := readSlowly(t, h, request[0], request[1], request[2])
				events.next()
				synctest.Wait()
				switch test.meanwhile {
				case "append":
					push(t, st, "s", "text/plain", "y", false)
				case "gap":
					if st.Hub.WakeStream(nameOf("s")); changes.consumer != nil {
						changes.consumer.Gap()
					}
				case "wait":
					time.Sleep(store.ConfirmedFor)
				case "deletion": // only the feed knows of it, as on a server without a replica
					gone := stream.Event{Name: nameOf("s"), ID: stream.MaxGroups, From: 30 * store.PieceBytes, To: 30 * store.PieceBytes, Gone: true}
					if st.Hub.Publish([]stream.Event{gone}); changes.consumer != nil {
						changes.consumer.Changed(&gone)
					}
				}
				for test.meanwhile != "leave" {
					e, ok := events.next()
					if !ok {
						t.Fatalf("%s, %s: the response has ended", request[1], test.meanwhile)
					}
					if strings.Contains(e.data, `"upToDate"`) || strings.Contains(e.data, `"up_to_date"`) {
						if synctest.Wait(); st.Sources() != 0 && test.meanwhile != "deletion" {
							t.Errorf("%s, %s: a source is open at the tail", request[1], test.meanwhile)
						}
						break
					}
				}
				got := asked.Load()
				if test.meanwhile == "deletion" {
					_ = st.Delete(t.Context(), nameOf("s"))
				}
				if leave(); got < test.least || got > test.most || st.Sources() != 0 {
					t.Errorf("%s, %s: %d confirmations, and %d sources are open", request[1], test.meanwhile, got, st.Sources())
				}
			})
		}
	}
}

func TestAnInboxStartsItsReadsTogether(t *testing.T) {
	const wave = 30 * time.Millisecond
	for _, test := range []struct {
		answers     int64
		size, waves int
	}{
		{DefaultAnswers, 10, 1},
		{4 << 20, 10, 12},            // room for 16 early reads
		{DefaultAnswers, 70_000, 13}, // large messages are loaded 16 at a time
	} {
		synctest.Test(t, func(t *testing.T) {
			st, message := httpapitest.New(), `"`+strings.Repeat("x", test.size)+`"`
			var names []string
			for i := range 200 {
				names = append(names, fmt.Sprint(i))
				c := stream.Command{Op: stream.OpCreate, Name: nameOf(names[i]), ContentType: "application/json", Data: []byte(message + "\n"), Expiry: stream.Forever()}
				if _, err := st.Create(t.Context(), &c); err != nil {
					t.Fatal(err)
				}
			}
			st.Before = func(op string, _ stream.Name) error {
				if op == "read" {
					time.Sleep(wave)
				}
				return nil
			}
			h := newHandler(st, func(o *Options) { o.Answers = test.answers })
			_, leave := readSlowly(t, h, http.MethodPost, followPath, listOf(names...))
			synctest.Wait()
			leave() // its early reads are free for the next client
			time.Sleep(time.Second)

			began := time.Now()
			events, leave := readSlowly(t, h, http.MethodPost, followPath, listOf(names...))
			for name, r := range events.byStream(200) {
				if r.content() != "["+message+"]" || !r.UpToDate {
					t.Errorf("stream %s: %.100s", name, r.content())
				}
			}
			if waves := int(time.Since(began) / wave); waves != test.waves {
				t.Errorf("%+v: %d waves", test, waves)
			}
			leave()
			if m := h.reads.pages.responses; m.all.Free() != m.all.Size() || st.Sources() != 0 {
				t.Errorf("%+v: memory or pages are not released", test)
			}
		})
	}
}

func TestStalledListsShareTheirLimits(t *testing.T) {
	const lists, streams, shared = 20, 16, 16 // shared: of each limit, with 4 MiB for responses
	synctest.Test(t, func(t *testing.T) {
		st, data := httpapitest.New(), []byte(strings.Repeat(`"`+strings.Repeat("x", 997)+"\"\n", 140))
		st.Piece = 32 << 10 // less than a page, so that the search for its end has to fetch
		var names []string
		for i := range streams {
			names = append(names, fmt.Sprint(i))
			c := stream.Command{Op: stream.OpCreate, Name: nameOf(names[i]), ContentType: "application/json", Data: data, Expiry: stream.Forever()}
			if _, err := st.Create(t.Context(), &c); err != nil {
				t.Fatal(err)
			}
		}
		var fetches atomic.Int64
		answer := make(chan struct{})
		st.Before = func(op string, _ stream.Name) error {
			if op == "fetch" {
				fetches.Add(1)
				<-answer
			}
			return nil
		}
		h := newHandler(st, func(o *Options) { o.Answers = 4 << 20 })
		for round := range 2 { // the first round leaves all of the limits to the second
			var leaves []func()
			for range lists {
				_, leave := readSlowly(t, h, http.MethodPost, followPath, listOf(names...))
				leaves = append(leaves, leave)
			}
			time.Sleep(time.Second)
			if got := fetches.Load(); got != shared {
				t.Errorf("round %d: %d pieces are being fetched without a reservation", round, got)
			}
			if got := st.Sources(); got < lists+shared || got > lists+2*shared { // with early reads
				t.Errorf("round %d: %d reads are in progress", round, got)
			}
			close(answer)
			time.Sleep(time.Minute)
			if got := st.Sources(); got > lists+shared {
				t.Errorf("round %d: stalled lists keep %d sources", round, got)
			}
			for _, leave := range leaves {
				leave()
			}
			time.Sleep(time.Minute)
			if m := h.reads.pages.responses; m.all.Free() != m.all.Size() || st.Sources() != 0 {
				t.Errorf("round %d: memory or pages are not released", round)
			}
			fetches.Store(0)
			answer = make(chan struct{})
		}
	})
}
