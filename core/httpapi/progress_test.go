package httpapi

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/socket/sockettest"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/httpapi/pace"
	"ursula/core/httpapi/writev"
	"ursula/core/store/configured"
	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// Each response has a large unit, such as a fold, and others need its memory all the time.
func TestOnlyStalledReadersOfLargeUnitsAreEvicted(t *testing.T) {
	testtier.Slow(t)
	const sse = "?offset=-1&live=sse"
	for name, c := range map[string]struct{ path, list, accept string }{
		"list":                 {path: followPath, list: listOf("fold")},
		"list with a backlog":  {path: followPath, list: listOf("rows", "text", "fold")},
		"fold":                 {path: "fold"},
		"fold by SSE":          {path: "fold" + sse},
		"offsets":              {path: "rows"},
		"offsets by SSE":       {path: "rows" + sse},
		"NDJSON":               {path: "rows", accept: typeLines},
		"NDJSON by SSE":        {path: "rows" + sse, accept: typeLines},
		"records":              {path: "rows?record=0"},
		"bootstrap":            {path: "__ds/bootstrap/rows"},
		"snapshot":             {path: "doc?offset=snapshot"},
		"Yjs document":         {path: "doc"},
		"Yjs document, by SSE": {path: "doc" + sse},
	} {
		for pause, finishes := range map[time.Duration]bool{time.Second: true, 4 * responseStall: false} {
			eachVersion(t, func(t *testing.T, version int) {
				synctest.Test(t, func(t *testing.T) {
					h, client := serveLargeUnits(t, version)
					method := http.MethodGet
					if c.list != "" {
						method = http.MethodPost
					}
					r, _ := http.NewRequest(method, "http://x"+Root+c.path, strings.NewReader(c.list))
					r.Header.Set("Accept", c.accept)
					res, err := client.Do(r)
					if err != nil || res.StatusCode != http.StatusOK {
						t.Fatalf("%s: %v, %v", name, res, err)
					}
					defer res.Body.Close()
					var got bytes.Buffer
					for err == nil {
						_, err = io.CopyN(&got, res.Body, 64<<10)
						time.Sleep(pause)
						h.reads.pages.responses.evictStalled(maxInteger)
					}
					if done := err == io.EOF && got.Len() > largeUnit; done != finishes {
						t.Errorf("%s, HTTP/%d, with pauses of %v: %d bytes, %v", name, version, pause, got.Len(), err)
					}
				})
			})
		}
	}
}

const largeUnit = 1 << 20

// serveLargeUnits serves closed streams over pipes, which hold nothing for a client that does not
// read.
func serveLargeUnits(t *testing.T, version int) (*Handler, *http.Client) {
	st, settings := httpapitest.New(), new(sameSettings)
	settings.Store(&namespace.Settings{MessageOffsets: true, Yjs: true})
	h := newHandler(st, func(o *Options) { o.Reader, o.Settings, o.Uncompressed = configured.NewFolds(st), settings, true })
	apply := func(c stream.Command) stream.Result {
		do := st.Change
		if c.Op == stream.OpCreate {
			do, c.Expiry, c.Close = st.Create, stream.Forever(), true
		}
		r, err := do(t.Context(), &c)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	row := change(strings.Repeat("k", 4000), "") + messageEnd
	rows, text := strings.Repeat(row, largeUnit/len(row)+1), bytes.Repeat([]byte("x"), largeUnit+1)
	apply(stream.Command{Op: stream.OpCreate, Name: nameOf("text"), ContentType: "text/plain", Data: text[:32<<10]})
	apply(stream.Command{Op: stream.OpCreate, Name: nameOf("rows"), ContentType: "application/json", Data: stream.MarkAppend([]byte(rows), 0)})
	i := apply(stream.Command{Op: stream.OpCreate, Name: nameOf("fold"), ContentType: "application/json", Data: []byte(rows + row)}).Info
	apply(stream.Command{Op: stream.OpFold, Name: i.Name, ID: i.ID, Data: []byte(rows), Fold: &stream.Fold{At: i.Tail, Records: i.Records, Size: uint64(len(rows))}})
	i = apply(stream.Command{Op: stream.OpCreate, Name: nameOf("doc"), ContentType: binaryType, Data: []byte("\x01u")}).Info
	apply(stream.Command{Op: stream.OpPublish, Name: i.Name, ID: i.ID, Data: text, Snapshot: &stream.Published{At: i.Tail, ContentType: binaryType, Size: uint64(len(text))}})
	apply(stream.Command{Op: stream.OpTrim, Name: i.Name, ID: i.ID, Position: i.Tail})

	l, protocols := sockettest.Listen(), new(http.Protocols)
	protocols.SetHTTP1(version == 1)
	protocols.SetUnencryptedHTTP2(version == 2)
	server := &http.Server{Handler: pace.New(pace.Default(), 0).Handler(h), ConnContext: writev.Context, Protocols: protocols}
	go server.Serve(writev.Listener(l))
	transport := &http.Transport{
		Protocols: protocols, HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10},
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return l.Dial(ctx, "") },
	}
	t.Cleanup(func() {
		server.Close()
		transport.CloseIdleConnections()
		h.DismissAll()
		time.Sleep(time.Minute) // in virtual time, until an eviction has noticed the end
	})
	return h, &http.Client{Transport: transport}
}
