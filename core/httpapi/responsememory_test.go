package httpapi

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/socket/sockettest"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/httpapi/writev"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// The slow tests of this package move megabytes. Quick ones show the race detector the same code.
const _ = testtier.RaceSkipsSlow

// filling is the content of a stream: a unit that is repeated.
type filling struct {
	contentType, unit string
	settings          namespace.Settings
	single            bool // each unit is an append
}

func (s filling) bytes(size int) string { return strings.Repeat(s.unit, size/len(s.unit)) }

// stalling is a server with the stream "s", for clients that stop reading. It runs in a synctest
// bubble, over pipes, which hold nothing for them.
type stalling struct {
	t       *testing.T
	h       *Handler
	store   *httpapitest.Store
	pipes   *sockettest.Pipes
	content filling
}

func serveStalling(t *testing.T, content filling, change func(*Options)) *stalling {
	s := &stalling{t: t, store: httpapitest.New(), pipes: sockettest.Listen(), content: content}
	settings := new(sameSettings)
	settings.Store(&content.settings)
	s.h = newHandler(s.store, func(o *Options) {
		// Copies stand for cold bytes. Those in a stream's memory would cost a reader nothing.
		o.Reader = &hookedReader{s.store, func(page *store.Page) { page.Copy = true }}
		o.Present, o.Settings, o.CompressSSE = o.Reader, settings, true
		if change != nil {
			change(o)
		}
		s.store.Piece = uint64(o.PieceBytes)
	})
	createIn(t, s.store, content.contentType)
	server := &http.Server{Handler: s.h, ConnContext: writev.Context}
	go server.Serve(writev.Listener(s.pipes))
	t.Cleanup(func() {
		server.Close()
		s.h.DismissAll()
		time.Sleep(time.Minute)
		if s.reserved() != 0 {
			t.Errorf("%d bytes are not released", s.reserved())
		}
	})
	return s
}

func (s *stalling) append(size int) {
	c := stream.Command{Op: stream.OpAppend, Name: nameOf("s"), ContentType: s.content.contentType}
	c.Data = []byte(s.content.bytes(size))
	for end := len(s.content.unit); s.content.single && end < len(c.Data); end += len(s.content.unit) {
		c.Ends = append(c.Ends, uint64(end))
	}
	if _, err := s.store.Append(context.Background(), &c); err != nil {
		s.t.Fatal(err)
	}
}

func (s *stalling) createStreams() {
	for i := range 1000 {
		c := stream.Command{Op: stream.OpCreate, Name: nameOf(fmt.Sprint(i)), ContentType: binaryType}
		c.Expiry = stream.Forever()
		if _, err := s.store.Create(context.Background(), &c); err != nil {
			s.t.Fatal(err)
		}
	}
}

// announce posts a large awareness message.
func (s *stalling) announce() {
	u := upload{method: "POST", path: Root + "s?awareness=default", contentType: binaryType}
	u.body = []byte(noise(60 << 10))
	if w := u.send(s.h, 0); w.Code != http.StatusNoContent {
		s.t.Fatalf("%d %s", w.Code, w.Body)
	}
}

// request sends a GET, or a POST of a list. header has lines that each end with a line break.
func (s *stalling) request(path, header, list string) net.Conn {
	conn, err := s.pipes.Dial(s.t.Context(), "")
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = conn.Close() })
	method := http.MethodGet
	if list != "" {
		method = http.MethodPost
	}
	if !strings.HasPrefix(path, "/") {
		path = Root + path
	}
	const format = "%s %s HTTP/1.1\r\nHost: x\r\n%sContent-Length: %d\r\n\r\n%s"
	if _, err := fmt.Fprintf(conn, format, method, path, header, len(list), list); err != nil {
		s.t.Fatal(err)
	}
	return conn
}

// headBytes is more than the head of a response and an event without data.
const headBytes = 4 << 10

// drain reads what the server has to send now, up to limit bytes, and returns their number.
func drain(conn net.Conn, limit int64) int64 {
	_ = conn.SetReadDeadline(time.Now().Add(gatherPolls))
	n, _ := io.CopyN(io.Discard, conn, limit)
	return n
}

func (s *stalling) reserved() int64 {
	all := s.h.reads.pages.responses.all
	return all.Size() - all.Free()
}

// liveHeap returns the bytes in use once everything is blocked. Pools are empty after two cycles.
func liveHeap() int64 {
	synctest.Wait()
	runtime.GC()
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

var (
	tinyJSON  = filling{contentType: "application/json", unit: "1,\n"}
	largeJSON = filling{contentType: "application/json", unit: `"` + noise(300<<10) + "\",\n"}
	lineFeeds = filling{contentType: "text/plain", unit: "\n"}
	controls  = filling{contentType: "text/plain", unit: "\x01"}
	randomly  = filling{contentType: "text/plain", unit: noise(100 << 10)}
	tinyBytes = filling{contentType: binaryType, unit: "\xff", single: true}
	tinyState = filling{
		contentType: "application/json", unit: `{"headers":{"control":"reset"}},` + "\n",
		settings: namespace.Settings{MessageOffsets: true},
	}
)

// perConnection is what the limit on connections bounds instead of a reservation: buffers of
// net/http and of both ends of a pipe, and the state of a request.
const perConnection = 36 << 10

// Each kind of response is stalled in the middle, with the data that it expands most.
func TestResponsesHoldNoMoreThanTheyReserve(t *testing.T) {
	testtier.Slow(t)
	const (
		clients = 4

		events    = "s?offset=-1&live=sse"
		byRecord  = "s?record=0&live=sse"
		envelopes = "&record_view=envelope"
		poll      = "s?offset=-1&live=long-poll"
		channel   = "s?awareness=default&offset=-1"
		bootstrap = "__ds/bootstrap/s"
		zipped    = "Accept-Encoding: gzip\r\nUser-Agent: curl/8\r\n"
		ndjson    = "Accept: " + typeLines + "\r\n"
	)
	list := listOf("s")
	for name, c := range map[string]struct {
		content            filling
		path, header, list string
		live               bool            // the data is appended after the request
		edge               bool            // pieces have the size that they have at an edge
		fill               func(*stalling) // creates what is read, if that is not the stream
	}{
		"catch-up":                    {content: tinyJSON, path: "s"},
		"catch-up, NDJSON":            {content: largeJSON, path: "s", header: ndjson},
		"catch-up, gzip":              {content: randomly, path: "s", header: zipped},
		"catch-up, NDJSON in gzip":    {content: largeJSON, path: "s", header: ndjson + zipped},
		"catch-up, offsets":           {content: tinyState, path: "s"},
		"catch-up, offsets in NDJSON": {content: tinyState, path: "s", header: ndjson},
		"records":                     {content: tinyJSON, path: "s?record=0"},
		"records, limited":            {content: tinyJSON, path: "s?record=0&max_records=90000"},
		"records, envelopes":          {content: tinyJSON, path: "s?record=0" + envelopes},
		"records, offsets":            {content: tinyState, path: "s?record=0" + envelopes},
		"long-poll":                   {content: tinyJSON, path: poll, header: ndjson},
		"long-poll, live":             {content: tinyJSON, path: poll, header: ndjson, live: true},
		"long-poll, envelopes":        {content: tinyJSON, path: "s?record=0&live=long-poll" + envelopes, live: true},
		"SSE":                         {content: tinyJSON, path: events},
		"SSE, large message":          {content: largeJSON, path: events},
		"SSE, line feeds":             {content: lineFeeds, path: events},
		"SSE, base64":                 {content: tinyBytes, path: events},
		"SSE, gzip":                   {content: randomly, path: events, header: zipped},
		"SSE, NDJSON":                 {content: tinyJSON, path: events, header: ndjson},
		"SSE, one record each":        {content: tinyJSON, path: byRecord + "&max_records=1"},
		"SSE, envelopes":              {content: tinyJSON, path: byRecord + envelopes},
		"SSE, large envelope":         {content: largeJSON, path: byRecord + envelopes},
		"SSE, offsets":                {content: tinyState, path: byRecord + envelopes},
		"SSE, live":                   {content: randomly, path: events, live: true},
		"SSE, live gzip":              {content: randomly, path: events, header: zipped, live: true},
		"SSE, live line feeds":        {content: lineFeeds, path: events, live: true},
		"SSE, live envelopes":         {content: tinyJSON, path: byRecord + envelopes, live: true},
		"SSE, live offsets":           {content: tinyState, path: events, live: true},
		"list":                        {content: tinyJSON, path: followPath, list: list},
		"list, large message":         {content: largeJSON, path: followPath, list: list},
		"list, escapes":               {content: controls, path: followPath, list: list},
		"list, base64":                {content: tinyBytes, path: followPath, list: list},
		"list, gzip":                  {content: randomly, path: followPath, list: list, header: zipped},
		"list, offsets":               {content: tinyState, path: followPath, list: list},
		"list, live escapes":          {content: controls, path: followPath, list: list, live: true},
		"list, live offsets":          {content: tinyState, path: followPath, list: list, live: true},
		"edge, catch-up":              {content: largeJSON, path: "s", header: ndjson + zipped, edge: true},
		"edge, SSE":                   {content: largeJSON, path: events, edge: true},
		"edge, bootstrap":             {content: largeJSON, path: bootstrap, edge: true},
		"listing": {
			content: tinyJSON, path: "__ds/streams?limit=1000", fill: (*stalling).createStreams,
		},
		"awareness": {content: tinyBytes, path: channel, fill: (*stalling).announce},
		"awareness, SSE in gzip": {
			content: tinyBytes, path: channel + "&live=sse", header: zipped, fill: (*stalling).announce,
		},
		"bootstrap":          {content: tinyJSON, path: bootstrap},
		"bootstrap, binary":  {content: tinyBytes, path: bootstrap},
		"bootstrap, gzip":    {content: largeJSON, path: bootstrap + "?bootstrap_format=gzip"},
		"bootstrap, offsets": {content: tinyState, path: bootstrap},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := serveStalling(t, c.content, func(o *Options) {
					if c.edge {
						o.PieceBytes = 2 * store.PieceBytes
					}
				})
				if c.fill != nil {
					c.fill(s)
				}
				size := 200 << 10 // fits into the change feed
				if !c.live {
					size = 310 << 10
					s.append(size)
				}
				before := liveHeap()
				conns := make([]net.Conn, clients)
				for i := range conns {
					conns[i] = s.request(c.path, c.header, c.list)
					drain(conns[i], headBytes)
				}
				if c.live {
					s.append(size)
					before += int64(size) // the stream's copy
				}
				for _, conn := range conns {
					if n := drain(conn, 1<<10); n < 1<<10 {
						t.Fatalf("the response stops after %d bytes", n)
					}
				}
				held, reserved := liveHeap()-before, s.reserved()
				t.Logf("each holds %d KiB, and has reserved %d KiB", held/clients>>10, reserved/clients>>10)
				if reserved == 0 || held > reserved+clients*perConnection {
					t.Errorf("%d responses hold %d KiB, and have reserved %d KiB", clients, held>>10, reserved>>10)
				}
			})
		})
	}
}

// Readers that stall in a shared event are charged for it once, and lose it to others.
func TestASharedEventIsReservedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 100 << 10
		s := serveStalling(t, randomly, func(o *Options) { o.CompressSSE = false })
		var conns []net.Conn
		for range 10 {
			conn := s.request("s?offset=-1&live=sse", "", "")
			drain(conn, headBytes)
			conns = append(conns, conn)
		}
		s.append(size)
		synctest.Wait()
		drain(conns[0], 2*size)
		if got := s.reserved(); got < 2*size || got > 3*size {
			t.Errorf("%d bytes are reserved for %d bytes of data and their frame", got, size)
		}
		time.Sleep(2 * responseStall)
		s.h.reads.pages.responses.evictStalled(1)
		synctest.Wait()
		if s.reserved() != 0 || s.store.Hub.Watches() != 1 {
			t.Errorf("%d bytes and %d readers are left, want 0 and 1", s.reserved(), s.store.Hub.Watches())
		}
	})
}

// A list does not wait for the memory of its buffer, and its text is the same without it.
func TestAListSendsThroughASmallBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 60 << 10
		content := filling{contentType: "text/plain", unit: "\x01é\"<\u2028😀\n"}
		s := serveStalling(t, content, func(o *Options) { o.Answers = smallBody })
		s.append(size)
		res, err := http.ReadResponse(bufio.NewReader(s.request(followPath, "", listOf("s"))), nil)
		if err != nil {
			t.Fatal(err)
		}
		event, _ := newSSEReader(t, res.Body).next()
		text, _ := json.Marshal(content.bytes(size))
		if !strings.HasSuffix(event.data, `,"text":`+string(text)+"}") {
			t.Errorf("got %.200s", event.data)
		}
	})
}

// The cache of compressed events does not outlast a garbage collection, so readers that reach an
// event at different times each compress it. They must still hold one copy, as is reserved.
func TestACompressedEventIsHeldOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients, size = 8, 200 << 10
		s := serveStalling(t, randomly, nil)
		conns := make([]net.Conn, clients)
		for i := range conns {
			conns[i] = s.request("s?offset=-1&live=sse", "Accept-Encoding: gzip\r\nUser-Agent: curl/8\r\n", "")
			drain(conns[i], headBytes)
		}
		s.content.unit = "x"
		s.append(1) // each reader blocks in this event
		s.content = randomly
		before := liveHeap() + size // with the stream's copy
		s.append(size)
		for _, conn := range conns {
			liveHeap() // collects garbage
			if n := drain(conn, headBytes); n < headBytes {
				t.Fatalf("the response stops after %d bytes", n)
			}
		}
		if held, reserved := liveHeap()-before, s.reserved(); held > reserved+clients*perConnection {
			t.Errorf("%d responses hold %d KiB, and have reserved %d KiB", clients, held>>10, reserved>>10)
		}
	})
}
