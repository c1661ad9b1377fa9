package httpapi

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/store"
	"ursula/core/stream"
)

const jsonBody = "application/json"

func TestRecordsOfAppends(t *testing.T) {
	s := serve(t, nil)
	s.expect(s.create("a", jsonBody, `[1,[2],{"n":3}]`), 201, "Stream-Record-Start", "0", "Stream-Record-Next", "3", "Stream-Extensions", tokenRecords)
	s.expect(s.do("PUT", "a", `[9]`, "Content-Type", jsonBody), 200, "Stream-Record-Start", "3", "Stream-Record-Next", "3")
	s.expect(s.do("POST", "a", `[4,5]`, "Content-Type", jsonBody), 204, "Stream-Record-Start", "3", "Stream-Record-Next", "5")
	s.expect(s.do("HEAD", "a", ""), 200, "Stream-Record-First", "0", "Stream-Record-Next", "5", "Stream-Extensions", tokenRecords)
	s.create("text", "text/plain", "x")
	s.expect(s.do("HEAD", "text", ""), 200, "Stream-Record-Next", "", "Stream-Extensions", "")
	s.expect(s.do("POST", "text", "y", "Content-Type", "text/plain"), 204, "Stream-Record-Next", "", "Stream-Extensions", "")
}

// A repeated append is answered with its own records, also when others followed it.
func TestRecordsOfRepeatedAppends(t *testing.T) {
	s := serve(t, nil)
	s.create("a", jsonBody, "")
	send := func(seq int) reply {
		return s.do("POST", "a", "7", "Content-Type", jsonBody, "Producer-Id", "p", "Producer-Epoch", "0", "Producer-Seq", fmt.Sprint(seq))
	}
	for seq := range 7 {
		s.expect(send(seq), 200, "Stream-Record-Start", fmt.Sprint(2*seq), "Stream-Record-Next", fmt.Sprint(2*seq+1))
		s.push("a", jsonBody, "8,\n", false)
	}
	for seq := 6; seq >= 2; seq-- {
		s.expect(send(seq), 204, "Stream-Record-Start", fmt.Sprint(2*seq), "Stream-Record-Next", fmt.Sprint(2*seq+1))
	}
	s.expect(send(1), 204, "Stream-Record-Start", "", "Stream-Extensions", tokenRecords)
}

func TestAppendsByRecord(t *testing.T) {
	s := serve(t, nil)
	s.create("a", jsonBody, `[1,2]`)
	match := func(path, body, contentType, n string) reply {
		return s.do("POST", path, body, "Content-Type", contentType, "Stream-Record-Match", n)
	}
	s.expect(match("a", "3", jsonBody, "2"), 204, "Stream-Record-Next", "3")
	s.expect(match("a", "3", jsonBody, "2"), 412, "Stream-Record-Next", "3", "Stream-Next-Offset", offset(9))
	s.expect(match("a", "3", jsonBody, "-1"), 400)
	s.expect(s.do("POST", "a", "x", "Content-Type", "text/plain"), 409, "Stream-Extensions", tokenRecords)
	s.create("text", "text/plain", "x")
	s.expect(match("text", "y", "text/plain", "0"), 400)
	s.expect(s.do("GET", "a", ""), 200)
}

// Each of many appends at once gets numbers of its own, without a gap, and they are those of its
// messages.
func TestRecordsOfConcurrentAppends(t *testing.T) {
	s := serve(t, nil)
	s.create("a", jsonBody, "")
	var writers sync.WaitGroup
	var records atomic.Int64
	for w := range 8 {
		writers.Go(func() {
			for i := range 20 {
				messages := make([]string, 1+(w+i)%4)
				for m := range messages {
					messages[m] = fmt.Sprintf(`"%d/%d/%d"`, w, i, m)
				}
				r := s.do("POST", "a", "["+strings.Join(messages, ",")+"]", "Content-Type", jsonBody)
				records.Add(int64(len(messages)))
				first := r.header.Get("Stream-Record-Start")
				own := s.do("GET", "a?record="+first+"&max_records="+fmt.Sprint(len(messages)), "")
				if own.body != strings.Join(messages, "\n")+"\n" || own.header.Get("Stream-Record-Next") != r.header.Get("Stream-Record-Next") {
					t.Errorf("records from %s on are %q, and %q was appended", first, own.body, messages)
				}
			}
		})
	}
	writers.Wait()
	s.expect(s.do("HEAD", "a", ""), 200, "Stream-Record-Next", fmt.Sprint(records.Load()))
}

func TestReadsByRecord(t *testing.T) {
	s := serve(t, nil)
	s.create("a", jsonBody, `[0,"one",{"n":2},[3],4]`)
	for _, row := range []struct {
		query, body string
		first, next int
		upToDate    string
	}{
		{"record=0", "0\n\"one\"\n{\"n\":2}\n[3]\n4\n", 0, 5, "true"},
		{"record=3", "[3]\n4\n", 3, 5, "true"},
		{"record=1&max_records=2", "\"one\"\n{\"n\":2}\n", 1, 3, ""},
		{"record=5", "", 5, 5, "true"},
		{"record=now", "", 5, 5, "true"},
		{"tail_records=0", "", 5, 5, "true"},
		{"tail_records=2", "[3]\n4\n", 3, 5, "true"},
		{"tail_records=99&max_records=1", "0\n", 0, 1, ""},
		{"record=3&live=long-poll", "[3]\n4\n", 3, 5, "true"},
	} {
		r := s.do("GET", "a?"+row.query, "")
		s.expect(r, 200, "Content-Type", "application/x-ndjson", "Stream-Record-First", "0", "Stream-Record-Start", fmt.Sprint(row.first),
			"Stream-Record-Next", fmt.Sprint(row.next), "Stream-Up-To-Date", row.upToDate, "Stream-Extensions", tokenRecords)
		if r.body != row.body {
			t.Errorf("%s: %q, want %q", row.query, r.body, row.body)
		}
		if next := s.do("GET", "a?record="+fmt.Sprint(row.next)+"&max_records=9", ""); next.status == 200 {
			same := s.do("GET", "a?offset="+r.header.Get("Stream-Next-Offset"), "", "Accept", typeLines)
			if same.body != next.body {
				t.Errorf("%s: the offset goes on with %q, the record with %q", row.query, same.body, next.body)
			}
		}
	}
	r := s.do("GET", "a?record=1&max_records=1&record_view=envelope", "")
	s.expect(r, 200, "Content-Type", typeEnvelopes)
	if r.body != "{\"record\":1,\"value\":\"one\"}\n" {
		t.Errorf("envelope: %q", r.body)
	}
}

func TestRefusedReadsByRecord(t *testing.T) {
	s := serve(t, nil)
	s.create("a", jsonBody, `[0,1]`)
	s.create("text", "text/plain", "x")
	s.expect(s.do("GET", "a?record=3", ""), 400, "Stream-Record-Next", "2", "Stream-Extensions", tokenRecords)
	for _, path := range []string{
		"text?record=0", "a?record=0&offset=-1", "a?record=0&tail_records=1", "a?record=0&record=0", "a?record=x", "a?tail_records=-1",
		"a?max_records=1", "a?record_view=envelope", "a?record=0&record_view=other", "a?record=0&max_records=0", "a?record=0&max_bytes=5",
	} {
		s.expect(s.do("GET", path, ""), 400)
	}
	s.expect(s.do("GET", "none?record=0", ""), 404)
}

func TestEventsByRecord(t *testing.T) {
	s := serve(t, nil)
	s.create("a", jsonBody, `[0,1,2]`)
	control := func(e sseEvent) (c struct{ StreamFirstRecord, StreamNextRecord *int }) {
		if err := json.Unmarshal([]byte(e.data), &c); err != nil || c.StreamNextRecord == nil || c.StreamFirstRecord == nil {
			t.Fatalf("control event %+v: %v", e, err)
		}
		return c
	}
	res := s.open("GET", "a?record=1&live=sse", "")
	defer res.Body.Close()
	in := newSSEReader(t, res.Body)
	expect := func(want string, next int) {
		t.Helper()
		e, _ := in.next()
		c, _ := in.next()
		if e.data != want || *control(c).StreamNextRecord != next {
			t.Fatalf("%+v, then %+v; want %s, then record %d", e, c, want, next)
		}
	}
	expect("[1,2]", 3)
	s.push("a", jsonBody, "3,\n4,\n", false)
	expect("[3,4]", 5)

	few := s.open("GET", "a?record=0&live=sse&max_records=2", "")
	defer few.Body.Close()
	all := in
	in = newSSEReader(t, few.Body)
	for _, want := range []string{"[0,1]", "[2,3]", "[4]"} {
		if e, _ := in.next(); e.data != want {
			t.Errorf("%+v, want %s", e, want)
		}
	}
	if e, _ := in.next(); *control(e).StreamNextRecord != 5 {
		t.Errorf("after events of two records: %+v", e)
	}
	in = all

	again := s.open("GET", "a?record=1&live=sse&record_view=envelope", "", "Last-Event-ID", in.lastID)
	defer again.Body.Close()
	if got := again.Header.Get("Stream-Data-Content-Type"); got != typeEnvelope {
		t.Errorf("data have type %q", got)
	}
	in = newSSEReader(t, again.Body)
	if e, _ := in.next(); *control(e).StreamNextRecord != 5 {
		t.Errorf("after a reconnect: %+v", e)
	}
	s.push("a", jsonBody, "5,\n6,\n", false)
	for _, want := range []string{`{"record":5,"value":5}`, `{"record":6,"value":6}`} {
		if e, _ := in.next(); e.data != want {
			t.Errorf("%+v, want %s", e, want)
		}
	}
}

// A fork goes on with the numbers of its source.
func TestRecordsOfForks(t *testing.T) {
	s := serve(t, nil)
	s.create("a", jsonBody, `[0,1,2,3]`)
	s.expect(s.create("fork", jsonBody, `["x"]`, "Stream-Forked-From", Root+"a", "Stream-Fork-Offset", offset(6)), 201,
		"Stream-Record-Start", "2", "Stream-Record-Next", "3")
	if r := s.do("GET", "fork?record=1", ""); r.body != "1\n\"x\"\n" {
		t.Errorf("the fork has %q", r.body)
	}
}

// The digest is that of what a client reads as lines, or as bytes, from the position that HEAD
// names.
func TestAClientChecksTheDigest(t *testing.T) {
	s := serve(t, func(o *Options) { o.PieceBytes = 64 })
	s.store.Piece = 64
	s.create("a", jsonBody, `[0,", \n",[1, 2]]`)
	s.create("b", "text/plain", "")
	for i := range 40 {
		s.do("POST", "a", fmt.Sprintf(`["%s", %d]`, strings.Repeat(",", i), i), "Content-Type", jsonBody)
		s.do("POST", "b", strings.Repeat("b", i+1), "Content-Type", "text/plain")
	}
	s.create("fork", jsonBody, `[5]`, "Stream-Forked-From", Root+"a")
	for _, path := range []string{"a", "b", "fork"} {
		about := s.do("HEAD", path, "")
		r := s.do("GET", path+"?offset="+about.header.Get("Stream-Digest-Start"), "", "Accept", typeLines)
		sum := sha256.Sum256([]byte(r.body))
		if want := "sha-256=:" + base64.StdEncoding.EncodeToString(sum[:]) + ":"; about.header.Get("Stream-Digest") != want || len(r.body) == 0 {
			t.Errorf("%s has digest %s, its %d bytes %s", path, about.header.Get("Stream-Digest"), len(r.body), want)
		}
	}
}

func TestMessagesAsLines(t *testing.T) {
	s := serve(t, nil)
	s.create("a", jsonBody, `[0,1]`)
	array, lines := s.do("GET", "a", ""), s.do("GET", "a", "", "Accept", "application/x-ndjson, */*;q=0.1")
	s.expect(lines, 200, "Content-Type", typeLines, "Vary", "Accept")
	if array.body != "[0,\n1]" || lines.body != "0\n1\n" || array.header.Get("ETag") == lines.header.Get("ETag") {
		t.Errorf("an array %+v and lines %+v", array, lines)
	}
	s.expect(s.do("GET", "a", "", "Accept", typeLines, "If-None-Match", lines.header.Get("ETag")), 304)
	s.expect(s.do("GET", "a", "", "If-None-Match", lines.header.Get("ETag")), 200, "Content-Type", jsonBody)
	for _, accept := range []string{"*/*", "application/json, application/x-ndjson", "application/x-ndjson;q=0"} {
		s.expect(s.do("GET", "a", "", "Accept", accept), 200, "Content-Type", jsonBody)
	}
}

// framed is the body of a batch.
func framed(frames ...string) string {
	var b bytes.Buffer
	for _, f := range frames {
		b.Write(binary.BigEndian.AppendUint32(nil, uint32(len(f))))
		b.WriteString(f)
	}
	return b.String()
}

func (s *server) batch(path, contentType, body string, headers ...string) (int, []frameResult) {
	s.t.Helper()
	r := s.do("POST", reserved+"/"+partBatch+"/"+path, body, append(headers, "Content-Type", contentType)...)
	var answers []frameResult
	if r.status == http.StatusOK {
		if err := json.Unmarshal([]byte(r.body), &answers); err != nil {
			s.t.Fatalf("%s: %v", r.body, err)
		}
	}
	return r.status, answers
}

func TestBatchesOfMessages(t *testing.T) {
	s := serve(t, nil)
	s.create("a", jsonBody, `[0]`)
	for invalid, code := range map[string]string{`no`: "invalid-json", `[]`: "empty-array", "\"\xe4\"": "invalid-json"} {
		r := s.do("POST", reserved+"/"+partBatch+"/a", framed(`1`, invalid, `3`), "Content-Type", jsonBody)
		if r.status != 400 || !strings.Contains(r.body, code) || !strings.Contains(r.body, "frame 2: ") {
			t.Errorf("with the frame %q: %d %s", invalid, r.status, r.body)
		}
	}
	status, answers := s.batch("a", jsonBody, framed(`{"n":1}`, `[2, 3,4,5,6,7,8]`, ` 9 `))
	if status != 200 || len(answers) != 3 {
		t.Fatalf("%d: %+v", status, answers)
	}
	for i, want := range []struct{ start, next uint64 }{{1, 2}, {2, 9}, {9, 10}} {
		if a := answers[i]; a.Status != 204 || *a.RecordStart != want.start || *a.RecordNext != want.next {
			t.Errorf("frame %d: %+v, want %+v", i, a, want)
		}
	}
	if r := s.do("GET", "a?offset="+answers[1].NextOffset, ""); r.body != "[9]" {
		t.Errorf("after the second frame: %q", r.body)
	}
}

func TestBatchesOfBytes(t *testing.T) {
	s := serve(t, nil)
	s.create("a", "text/plain", "0")
	status, answers := s.batch("a", "text/plain", framed("one", "two", "three"))
	if status != 200 || len(answers) != 3 || answers[2].NextOffset != offset(12) || answers[0].RecordStart != nil {
		t.Fatalf("%d: %+v", status, answers)
	}
	if r := s.do("GET", "a?offset="+answers[0].NextOffset, ""); r.body != "twothree" {
		t.Errorf("after the first frame: %q", r.body)
	}
	// each frame is a record: the sub-offset of a fork counts within one
	s.do("POST", "a", "", "Stream-Closed", "true")
	s.expect(s.do("POST", reserved+"/"+partBatch+"/a", framed("x", "y"), "Content-Type", "text/plain"), 409,
		hStreamClosed, "true", hStreamNextOffset, offset(12))
	if status, _ = s.batch("none", "text/plain", framed("x")); status != 404 {
		t.Errorf("without a stream: %d", status)
	}
}

func TestRefusedBatches(t *testing.T) {
	s := serve(t, nil)
	s.create("a", "text/plain", "0")
	for name, row := range map[string]struct {
		body   string
		header string
		status int
	}{
		"empty":           {"", "Accept", 400},
		"a short length":  {"\x00\x00\x00", "Accept", 400},
		"an empty frame":  {framed("a", ""), "Accept", 400},
		"a cut frame":     {framed("abc")[:5], "Accept", 400},
		"too many frames": {framed(strings.Split(strings.Repeat("x", maxFrames+1), "")...), "Accept", 413},
		"a producer":      {framed("a"), "Producer-Id", 400},
		"a condition":     {framed("a"), "Stream-Record-Match", 400},
		"a closure":       {framed("a"), "Stream-Closed", 400},
	} {
		if status, _ := s.batch("a", "text/plain", row.body, row.header, "true"); status != row.status {
			t.Errorf("%s: %d, want %d", name, status, row.status)
		}
	}
	if r := s.do("GET", "a", ""); r.body != "0" {
		t.Errorf("refused batches left %q", r.body)
	}
}

// A page may begin where the memory of an append does. Its first part is empty then.
func TestLinesFromTheEndOfAnAppend(t *testing.T) {
	s := serve(t, nil)
	next := s.create("a", jsonBody, `[1]`).header.Get("Stream-Next-Offset")
	s.push("a", jsonBody, "2,\n", false)
	if lines := s.do("GET", "a?offset="+next, "", "Accept", typeLines); lines.body != "2\n" {
		t.Errorf("lines are %q", lines.body)
	}
}

// A live reader whose page cannot be read to its end gets no envelope of a part of a record.
func TestEnvelopesOfAnUnreadableRecord(t *testing.T) {
	s := serve(t, nil)
	s.store.Piece = 16
	s.create("a", jsonBody, `["short","`+strings.Repeat("long", 100)+`"]`)
	var fetched atomic.Int64
	s.store.Before = func(op string, _ stream.Name) error {
		if op == "fetch" && fetched.Add(1) > 2 {
			return store.ErrUnavailable
		}
		return nil
	}
	r := s.do("GET", "a?record=0&live=sse&record_view=envelope", "")
	if strings.Contains(r.body, "long") {
		t.Errorf("a part of a record: %s", r.body)
	}
}

// TestALargeRecordAsAnEvent takes memory for all of it, and not for a piece.
func TestALargeRecordAsAnEvent(t *testing.T) {
	s := serve(t, func(o *Options) { o.BodyWait = time.Millisecond })
	s.create("s", "application/json", `["`+strings.Repeat("x", 1<<20)+`"]`)
	taken := s.h.reads.pages.responses.large.Claim("", nil)
	if !taken.TryGrow(s.h.reads.pages.responses.large.Size() - 1<<20) {
		t.Fatal("the memory is not free")
	}
	defer taken.Release()
	for _, query := range []string{"&max_records=1", "&record_view=envelope"} {
		response := s.open("GET", "s?record=0&live=sse"+query, "")
		_ = response.Body.Close()
		if response.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("%s: %s", query, response.Status)
		}
	}
}

// emptyCheckpoint describes streams as an edge does from a checkpoint that precedes their first
// append.
type emptyCheckpoint struct{ store.Reader }

func (e emptyCheckpoint) Head(ctx context.Context, name stream.Name) (stream.Info, error) {
	info, err := e.Reader.Head(ctx, name)
	info.Tail, info.Records = 0, 0
	return info, err
}

func TestRecordNumbersAreResolvedInTheCurrentState(t *testing.T) {
	s := serve(t, func(o *Options) { o.Present, o.Reader = o.Reader, emptyCheckpoint{o.Reader} })
	s.create("a", jsonBody, `[1,2,3]`)
	s.expect(s.do("GET", "a?record=2", ""), 200, "Stream-Record-Start", "2")
	s.expect(s.do("GET", "a?tail_records=1", ""), 200, "Stream-Record-Start", "2")
	s.expect(s.do("GET", "a?record=4", ""), 400)
}

// hookedSeeker runs a hook after each lookup of a record.
type hookedSeeker struct {
	store.Seeker
	after func()
}

func (s hookedSeeker) Seek(ctx context.Context, info *stream.Info, at stream.Seek) (uint64, error) {
	defer s.after()
	return s.Seeker.Seek(ctx, info, at)
}

// The offset of record 0 fits every stream of the name, also one whose bytes are not records.
func TestAReadByRecordOfAStreamThatIsRecreatedAsText(t *testing.T) {
	for _, query := range []string{
		"", "&live=long-poll", "&live=sse", "&live=sse&max_records=1",
		"&record_view=envelope", "&live=long-poll&record_view=envelope", "&live=sse&record_view=envelope",
	} {
		t.Run(query, func(t *testing.T) {
			s := serve(t, func(o *Options) {
				writer := o.Writer
				o.Records = hookedSeeker{o.Records, func() {
					if err := writer.Delete(t.Context(), nameOf("a")); err != nil {
						t.Error(err)
					}
					text := stream.Command{Op: stream.OpCreate, Name: nameOf("a"), ContentType: "text/plain", Data: []byte("text"), Close: true, Expiry: stream.Forever()}
					if _, err := writer.Create(t.Context(), &text); err != nil {
						t.Error(err)
					}
				}}
			})
			s.create("a", jsonBody, "")
			r := s.do("GET", "a?record=0"+query, "")
			if s.expect(r, http.StatusBadRequest); !strings.Contains(r.body, "records-not-numbered") {
				t.Errorf("body %q", r.body)
			}
		})
	}
}
