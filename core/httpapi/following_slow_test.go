package httpapi

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/socket/sockettest"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/httpapi/pace"
	"ursula/core/httpapi/writev"
	"ursula/core/store"
	"ursula/core/stream"
)

// chats is a server with closed JSON streams, in virtual time. Its pipes hold nothing for a client
// that does not read.
type chats struct {
	t      *testing.T
	h      *Handler
	store  *httpapitest.Store
	client *http.Client
	names  []string
	reads  atomic.Int64
}

func serveChats(t *testing.T, streams int, data string, answers int64) *chats {
	c := &chats{t: t, store: httpapitest.New(), names: numbered("", streams)}
	for _, name := range c.names {
		_, err := c.store.Create(t.Context(), &stream.Command{
			Op: stream.OpCreate, Name: nameOf(name), ContentType: "application/json", Data: []byte(data), Expiry: stream.Forever(), Close: true,
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	c.store.Before = func(op string, _ stream.Name) error {
		if op == "read" {
			c.reads.Add(1)
		}
		return nil
	}
	c.h = newHandler(c.store, func(o *Options) { o.Answers, o.Rotate = answers, time.Second })
	l := sockettest.Listen()
	server := &http.Server{Handler: pace.New(pace.Default(), 0).Handler(c.h), ConnContext: writev.Context}
	go server.Serve(writev.Listener(l))
	c.client = &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return l.Dial(ctx, "") },
	}}
	t.Cleanup(func() {
		server.Close()
		c.h.DismissAll()
		time.Sleep(time.Minute) // until an eviction has noticed the end
		if n := c.store.Sources(); n != 0 {
			t.Errorf("%d sources are still open", n)
		}
		if all := c.h.reads.pages.responses.all; all.Free() != all.Size() {
			t.Errorf("%d bytes are still reserved", all.Size()-all.Free())
		}
	})
	return c
}

func (c *chats) follow(names ...string) io.Reader {
	res, err := c.client.Post("http://x"+Root+followPath, "application/json", strings.NewReader(listOf(names...)))
	if err != nil || res.StatusCode != http.StatusOK {
		c.t.Fatalf("%v, %v", res, err)
	}
	c.t.Cleanup(func() { res.Body.Close() })
	return res.Body
}

func jsonString(size int) string { return `"` + strings.Repeat("x", size-len(`""`)) + `"` }

func TestAListGetsPastSlowLists(t *testing.T) {
	for name, c := range map[string]struct {
		lists, message, messages int
		pause                    time.Duration
	}{
		"slow, large messages":    {6, 512 << 10, 1, 2 * time.Second},
		"stalled, large messages": {20, 512 << 10, 1, time.Hour},
		"slow, full pages":        {6, 60 << 10, 2, 4 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			message := jsonString(c.message)
			s := serveChats(t, 20, strings.Repeat(message+messageEnd, c.messages), 2<<20)
			for range c.lists {
				body := s.follow(s.names...)
				go func() {
					for err := error(nil); err == nil; _, err = io.CopyN(io.Discard, body, 64<<10) {
						select {
						case <-time.After(c.pause):
						case <-t.Context().Done():
							return
						}
					}
				}()
				synctest.Wait()
			}
			before := s.reads.Load()
			events, _ := io.ReadAll(s.follow(s.names[:3]...))
			got := string(events)
			if n, delayed := strings.Count(got, "["+message+"]}\n\n"), strings.Count(got, "delayed"); n != 3*c.messages || delayed > 0 {
				t.Errorf("%s: %d of %d messages, and %d delays", name, n, 3*c.messages, delayed)
			}
			if n := s.reads.Load() - before; n > int64(3*c.messages+c.lists) {
				t.Errorf("%s: %d reads meanwhile", name, n)
			}
		})
	}
}

// Each read takes one round trip, so the time of the healthy list counts its waves of reads.
func TestSlowListsLeaveSharedReadsToOthers(t *testing.T) {
	const trip, small, large = 30 * time.Millisecond, 250, 30
	for _, c := range []struct {
		lists, message int
		pause          time.Duration // delay between two reads of 16 KiB
	}{
		{5, 130 << 10, time.Hour}, {20, 130 << 10, time.Hour}, {60, 130 << 10, time.Hour},
		{5, 130 << 10, 200 * time.Millisecond}, {20, 20 << 10, 200 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, message := serveChats(t, small, "1"+messageEnd, 8<<20), jsonString(c.message)
			s.h.follows.events.conns.rotate = time.Hour
			others := numbered("large", large)
			for _, name := range others {
				_, err := s.store.Create(t.Context(), &stream.Command{
					Op: stream.OpCreate, Name: nameOf(name), ContentType: "application/json",
					Data: []byte(message + messageEnd), Expiry: stream.Forever(), Close: true,
				})
				if err != nil {
					t.Fatal(err)
				}
			}
			s.store.Before = func(op string, _ stream.Name) error {
				if op == "read" {
					s.reads.Add(1)
					time.Sleep(trip)
				}
				return nil
			}
			var slow sync.WaitGroup
			for range c.lists {
				body := s.follow(others...)
				_, _ = body.Read(make([]byte, 1<<10)) // the first write precedes the reads
				if c.pause == time.Hour {
					time.Sleep(time.Second) // so that each list finds the shared reads free
					continue
				}
				slow.Go(func() {
					var got strings.Builder
					for err := error(nil); err == nil; _, err = io.CopyN(&got, body, 16<<10) {
						time.Sleep(c.pause)
					}
					if n := strings.Count(got.String(), `x"]}`); n != large || got.Len() < large*c.message {
						t.Errorf("%v: a slow list got %d messages in %d bytes", c, n, got.Len())
					}
				})
			}
			time.Sleep(2 * time.Second)
			began := time.Now()
			events, _ := io.ReadAll(s.follow(s.names...))
			n, waves := strings.Count(string(events), `"messages":[1]`), int(time.Since(began)/trip)
			if n != small || waves > small/10 {
				t.Errorf("%v: %d of %d messages in %d waves", c, n, small, waves)
			}
			slow.Wait()
			if reads := int(s.reads.Load()) - small; reads > 2*large*c.lists {
				t.Errorf("%v: the slow lists made %d reads", c, reads)
			}
		})
	}
}

func TestAPageThatLacksMemoryIsNotReadAgain(t *testing.T) {
	for wait, reads := range map[time.Duration]int64{pageWait / 2: 1, pageWait * 3 / 2: 2} {
		synctest.Test(t, func(t *testing.T) {
			message := jsonString(512 << 10)
			s := serveChats(t, 1, message+messageEnd, 2<<20)
			others := reservation{memory: s.h.reads.pages.responses, isLarge: true}
			if err := others.growTo(t.Context(), maxInteger>>1); err != nil {
				t.Fatal(err)
			}
			time.AfterFunc(wait, others.release)
			s.h.follows.events.conns.rotate = time.Hour
			events, _ := io.ReadAll(s.follow(s.names...))
			whole, delays := strings.Contains(string(events), message), strings.Count(string(events), "delayed")
			if !whole || s.reads.Load() != reads || int64(delays) != reads-1 {
				t.Errorf("after %v: whole is %v, with %d reads and %d delays", wait, whole, s.reads.Load(), delays)
			}
		})
	}
}

// The separator after the message is before, across or after the end of a piece. The connection's
// lifetime ends during the event.
func TestAMessageInPiecesArrivesWhole(t *testing.T) {
	for extra := -3; extra <= 1; extra++ {
		for _, size := range []int{2*store.PieceBytes + extra, 64<<10 + 2*store.PieceBytes + extra} {
			synctest.Test(t, func(t *testing.T) {
				message := jsonString(size)
				s := serveChats(t, 1, message+messageEnd, 2<<20)
				body := s.follow(s.names[0], "missing")
				time.Sleep(3 * time.Second)
				events, err := io.ReadAll(body)
				if want := fmt.Sprintf(`"closed":true,"messages":[%s]}`+"\n\n", message); err != nil || !strings.Contains(string(events), want) {
					t.Errorf("a message of %d bytes: %d bytes, %v", size, len(events), err)
				}
			})
		}
	}
}

func TestAListEndsInsideAnEventThatItCannotComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serveChats(t, 1, jsonString(512<<10)+messageEnd, 2<<20)
		body := s.follow(s.names...)
		if _, err := io.CopyN(io.Discard, body, 1<<10); err != nil {
			t.Fatal(err)
		}
		if _, err := s.store.Change(t.Context(), &stream.Command{Op: stream.OpDelete, Name: nameOf(s.names[0])}); err != nil {
			t.Fatal(err)
		}
		if rest, _ := io.ReadAll(body); strings.Trim(string(rest), "x") != "" {
			t.Errorf("the message is followed by %.80q", strings.Trim(string(rest), "x"))
		}
	})
}

// An edge's pieces are twice as large as what a client must take in time.
func TestAClientThatKeepsPaceWithLargePiecesIsNotEvicted(t *testing.T) {
	for name, open := range map[string]func(*chats) io.Reader{
		"list": func(s *chats) io.Reader { return s.follow(s.names...) },
		"plain": func(s *chats) io.Reader {
			res, err := s.client.Get("http://x" + Root + s.names[0] + "?offset=-1&live=sse")
			if err != nil {
				s.t.Fatal(err)
			}
			s.t.Cleanup(func() { res.Body.Close() })
			return res.Body
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			message := jsonString(1 << 20)
			s := serveChats(t, 1, message+messageEnd, 2<<20)
			s.store.Piece = 2 * progressStep
			s.client.Transport.(*http.Transport).DisableCompression = true
			body := open(s)
			var got strings.Builder
			for err := error(nil); err == nil; _, err = io.CopyN(&got, body, progressStep/4) {
				time.Sleep(responseStall / 5)
				s.h.reads.pages.responses.evictStalled(1)
			}
			if !strings.Contains(got.String(), message) {
				t.Errorf("%s: the response ended after %d bytes", name, got.Len())
			}
		})
	}
}
