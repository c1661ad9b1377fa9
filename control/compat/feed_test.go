package compat

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/rpc"
	"ursula/core/feed"
	"ursula/core/stream"
)

// The golden file was written by release 0.2.
func TestNoticesAreThoseOfTheRelease(t *testing.T) {
	golden, err := os.ReadFile("testdata/deleted.v1.hex")
	if err != nil {
		t.Fatal(err)
	}
	deletions := []stream.Event{{Name: "v1/s", ID: 5, Gone: true}, {Name: "bucket/a/b \u00e4", ID: 1 << 40, Gone: true}}
	empty, full := encodeNotice("1", 0x0102030405060708, 1, 0, nil), encodeNotice("node-b", 2, 3, 4, deletions)
	if got := hex.EncodeToString(empty) + "\n" + hex.EncodeToString(full) + "\n"; got != string(golden) {
		t.Errorf("encoded\n%swant\n%s", got, golden)
	}
	if got := decodeNotice(full); !reflect.DeepEqual(got, deletions) || decodeNotice(empty) != nil {
		t.Errorf("decoded %v", got)
	}
	for i := range full {
		damaged := slices.Clone(full)
		damaged[i]++
		if decodeNotice(full[:i]) != nil || decodeNotice(damaged) != nil {
			t.Errorf("a notice that is cut or damaged at %d is accepted", i)
		}
	}
}

// earlier stands for the nodes and edges of 0.2. It records what is sent to them.
type earlier struct {
	version atomic.Uint64 // the cluster's feature version

	rpc.Caller
	mu       sync.Mutex
	handlers map[rpc.Method]rpc.Handler
	sent     []string
	notices  [][]byte
	answer   string // response to every call; "" fails it
	edge     bool
	leads    bool
}

func (e *earlier) do(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	f()
}

func (e *earlier) Handle(m rpc.Method, h rpc.Handler) { e.do(func() { e.handlers[m] = h }) }
func (e *earlier) HasSubscribers(string) (has bool)   { e.do(func() { has = e.edge }); return has }
func (e *earlier) PublishRaw(_ string, b []byte)      { e.do(func() { e.notices = append(e.notices, b) }) }
func (e *earlier) Dropped() uint64                    { return 0 }

func (e *earlier) Notify(_ string, m rpc.Method, payload []byte) bool {
	e.do(func() { e.sent = append(e.sent, fmt.Sprintf("%d %q", m, payload)) })
	return true
}

func (e *earlier) Call(_ context.Context, _ string, m rpc.Method, payload ...[]byte) (answer []byte, err error) {
	e.do(func() {
		if answer, err = []byte(e.answer), rpc.ErrUnreachable; e.answer != "" {
			e.sent, err = append(e.sent, fmt.Sprintf("%d %s", m, payload[0])), nil
		}
	})
	return answer, err
}

// expect waits for a second, and compares what was sent since the last call.
func (e *earlier) expect(t *testing.T, want ...string) {
	t.Helper()
	time.Sleep(time.Second)
	synctest.Wait()
	var got []string
	if e.do(func() { got, e.sent = e.sent, nil }); !slices.Equal(got, want) {
		t.Errorf("sent %q, want %q", got, want)
	}
}

func serving(t *testing.T, test func(*testing.T, *feed.Feed, *earlier)) {
	synctest.Test(t, func(t *testing.T) {
		f, e := feed.New(feed.Options{}), &earlier{handlers: map[rpc.Method]rpc.Handler{}, answer: "true"}
		node := feed.Node{ID: "1", Replicas: func() (all []feed.Replica) {
			e.do(func() { all = []feed.Replica{{Group: 'a', Leads: e.leads}} })
			return all
		}}
		e.version.Store(1)
		go (&FeedServer{Feed: f, Node: node, Peers: func() []string { return []string{"2"} }, Calls: e, Mux: e, Bus: e, FeatureVersion: e.version.Load}).Run(t.Context())
		synctest.Wait()
		test(t, f, e)
	})
}

func TestAnEarlierNodeIsToldOfChanges(t *testing.T) {
	serving(t, func(t *testing.T, f *feed.Feed, e *earlier) {
		listen := func(want string) {
			t.Helper()
			if got, err := e.handlers[rpc.Listen](t.Context(), "2", []byte(`{"version":5,"before":4}`)); string(got) != want || err != nil {
				t.Errorf("known: %s, %v", got, err)
			}
		}
		change := func() { f.Publish([]stream.Event{{Name: "v1/a", ID: 1}, {Name: "tenant/b", ID: 2}}) }
		listen("false")
		listen("true")
		change()
		e.expect(t, `11 {"paths":["a"]}`)
		e.do(func() { e.answer = "" })
		change()
		e.expect(t)
		e.do(func() { e.answer = "true" })
		e.expect(t, `11 {"lost":true}`)
		time.Sleep(listenTimeout)
		change()
		e.expect(t)
		listen("false")
	})
}

func TestAnEarlierNodeIsToldOfANewLeader(t *testing.T) {
	serving(t, func(t *testing.T, _ *feed.Feed, e *earlier) {
		e.expect(t)
		e.do(func() { e.leads = true })
		e.expect(t, `12 "a\x00\x00\x00"`)
	})
}

func TestResyncsStopOnceAllNodesSync(t *testing.T) {
	serving(t, func(t *testing.T, _ *feed.Feed, e *earlier) {
		e.version.Store(2)
		e.do(func() { e.leads = true })
		e.expect(t)
	})
}

func TestAnEarlierEdgeGetsNumberedNotices(t *testing.T) {
	serving(t, func(t *testing.T, f *feed.Feed, e *earlier) {
		if e.expect(t); len(e.notices) > 0 {
			t.Fatal("notices without an edge")
		}
		e.do(func() { e.edge = true })
		e.expect(t)
		for i := range 300 {
			f.Publish([]stream.Event{{Name: stream.Name(fmt.Sprint("b/", i)), ID: 1, Gone: i > 0}})
		}
		e.expect(t)
		e.do(func() {
			deleted := 0
			for i, b := range e.notices {
				if deleted += len(decodeNotice(b)); !slices.Equal(b[:11], e.notices[0][:11]) || b[11] != byte(i+1) {
					t.Errorf("notice %d begins with %x", i, b[:19])
				}
			}
			if deleted != 299 {
				t.Errorf("%d deletions", deleted)
			}
		})
	})
}

func TestChangesOfEarlierNodesReachFollowers(t *testing.T) {
	serving(t, func(t *testing.T, f *feed.Feed, e *earlier) {
		queue := feed.NewQueue(10)
		f.Follow(queue).Add(feed.Prefix("v1/"))
		expect := func(wantChanges int, wantGap bool) {
			t.Helper()
			if changes, gap := queue.Take(); len(changes) != wantChanges || gap != wantGap {
				t.Errorf("changes %v, gap %v", changes, gap)
			}
		}
		refuse := func(context.Context, string, []byte) ([]byte, error) { return nil, errors.New("node 2: no method 41") }
		sync := NodeSync(refuse, f, e, e)
		for _, known := range []bool{false, true} {
			e.do(func() { e.answer = fmt.Sprint(known) })
			sync(t.Context(), "2", nil)
			e.expect(t, `10 {"version":1,"keys":[17241709254077376921]}`)
			expect(0, !known)
		}
		// The lost answer may have been false, and the node says that only once.
		e.do(func() { e.answer = "" })
		sync(t.Context(), "2", nil)
		expect(0, false)
		e.do(func() { e.answer = "true" })
		for _, wantGap := range []bool{true, false} {
			sync(t.Context(), "2", nil)
			expect(0, wantGap)
		}
		e.handlers[rpc.Changes](t.Context(), "2", []byte(`{"paths":["a","b"],"lost":true}`))
		expect(2, true)
		EdgeSync(refuse, f, func(_ string, receive func([]byte)) {
			receive(encodeNotice("2", 1, 1, 0, []stream.Event{{Name: "v1/a", ID: 1}}))
		})(t.Context(), "2", nil)
		expect(1, false)
	})
}
