package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"ursula/core/store"
	"ursula/core/stream"
)

const plainText = "text/plain"

func (s *server) tag(path string) string {
	s.t.Helper()
	tag := s.do("HEAD", path, "").header.Get("Etag")
	if tag == "" {
		s.t.Fatalf("%s has no ETag", path)
	}
	return tag
}

func (s *server) appendIf(path, tags string, headers ...string) reply {
	s.t.Helper()
	return s.do("POST", path, "x", append(headers, "Content-Type", plainText, hIfMatch, tags)...)
}

func asProducer(seq int) []string {
	return []string{hProducerID, "p", hProducerEpoch, "0", hProducerSeq, fmt.Sprint(seq)}
}

func TestIfMatchOnEachWrite(t *testing.T) {
	writes := []struct {
		name, method, path, body, tagged string
		headers                          []string
		status                           int
	}{
		{"append", "POST", "s", "x", "s", []string{"Content-Type", plainText}, 204},
		{"close", "POST", "s", "", "s", []string{hStreamClosed, "true"}, 204},
		{"batch", "POST", "__ds/append-batch/s", "\x00\x00\x00\x01x", "s", []string{"Content-Type", plainText}, 200},
		{"attributes", "PUT", "__ds/attrs/s", `{"title":"t"}`, "__ds/attrs/s", []string{"Content-Type", "application/json"}, 204},
		{"delete", "DELETE", "s", "", "s", nil, 204},
	}
	conditions := map[string]int{ // 0 if it holds; TAG is the current tag
		`TAG`: 0, `*`: 0, `"a", TAG`: 0, `,W/"a" ,TAG,`: 0, `"a,b",TAG`: 0,
		`"wrong"`: 412, `W/TAG`: 412, `"*"`: 412, `""`: 412,
		``: 400, `wrong`: 400, `TAG x`: 400, `"open`: 400, `*, TAG`: 400, `TAGTAG`: 400,
		strings.Repeat(`"a",`, maxTags) + `TAG`: 400, `"` + strings.Repeat("a", maxTagBytes) + `"`: 400,
	}
	for _, w := range writes {
		s := serve(t, nil)
		for condition, status := range conditions {
			s.do("DELETE", "s", "")
			s.create("s", plainText, "a")
			before := s.tag(w.tagged)
			r := s.do(w.method, w.path, w.body, append(w.headers, hIfMatch, strings.ReplaceAll(condition, "TAG", before))...)
			after := s.do("HEAD", w.tagged, "").header.Get("Etag")
			switch {
			case status == 0 && (r.status != w.status || after == before || r.header.Get("Etag") != after):
				t.Errorf("%s if %s: %d with ETag %s; it was %s and is %s", w.name, condition, r.status, r.header.Get("Etag"), before, after)
			case status != 0 && (r.status != status || after != before):
				t.Errorf("%s if %s: %d, want %d; the ETag was %s and is %s", w.name, condition, r.status, status, before, after)
			case status == 412 && (r.header.Get("Etag") != before || !strings.Contains(r.body, strings.Trim(before, `"`))):
				t.Errorf("%s if %s does not name the current ETag: %s", w.name, condition, r.body)
			}
		}
	}
}

func TestOtherRefusalsComeBeforeIfMatch(t *testing.T) {
	s := serve(t, nil)
	s.expect(s.appendIf("s", "*"), 404)
	s.expect(s.do("DELETE", "s", "", hIfMatch, `"a"`), 404)
	open := s.create("s", plainText, "a").header.Get("Etag")
	s.expect(s.do("POST", "s", "", hStreamClosed, "true", hIfMatch, open), 204)
	s.expect(s.appendIf("s", open), 409, hStreamClosed, "true")
	s.expect(s.do("POST", "s", "", hStreamClosed, "true", hIfMatch, open), 412, hStreamClosed, "true", hStreamNextOffset, offset(1))
	s.expect(s.do("POST", "s", "", hStreamClosed, "true", hIfMatch, s.tag("s")), 204)
}

func TestTagsOfEarlierStreamsDoNotMatch(t *testing.T) {
	s := serve(t, nil)
	s.create("source", plainText, "a")
	// Both forks have the same offsets.
	for _, headers := range [][]string{nil, {hForkedFrom, "source"}} {
		old, attributes := s.create("s", plainText, "", headers...).header.Get("Etag"), s.tag("__ds/attrs/s")
		s.expect(s.do("DELETE", "s", "", hIfMatch, old), 204)
		s.create("s", plainText, "", headers...)
		s.expect(s.appendIf("s", old), 412)
		s.expect(s.do("PUT", "__ds/attrs/s", "{}", "Content-Type", "application/json", hIfMatch, attributes), 412)
		closed := s.do("POST", "s", "", hStreamClosed, "true")
		s.expect(s.do("DELETE", "s", "", hIfMatch, closed.header.Get("Etag")), 204)
	}
}

func TestTagOfAReadMatchesIfItReachedTheTail(t *testing.T) {
	s := serve(t, nil)
	s.create("s", plainText, "abc")
	s.expect(s.appendIf("s", s.do("GET", "s?max_bytes=1", "").header.Get("Etag")), 412)
	for _, read := range []string{"s", "s?offset=" + offset(2), "s?live=long-poll&offset=" + offset(1)} {
		tag := s.do("GET", read, "").header.Get("Etag")
		s.expect(s.appendIf("s", tag), 204)
		s.expect(s.appendIf("s", tag), 412)
	}
}

func TestConditionalReads(t *testing.T) {
	s := serve(t, nil)
	s.create("s", plainText, "abc")
	for _, path := range []string{"s", "__ds/attrs/s"} {
		for _, method := range []string{"GET", "HEAD"} {
			tag := s.tag(path)
			s.expect(s.do(method, path, "", hIfMatch, tag), 200, "Etag", tag)
			s.expect(s.do(method, path, "", hIfMatch, `"other"`), 412, "Etag", tag)
			s.expect(s.do(method, path, "", hIfNoneMatch, "W/"+tag), 304, "Etag", tag)
			s.expect(s.do(method, path, "", hIfNoneMatch, `"other"`), 200)
		}
	}
	part := s.do("GET", "s?max_bytes=1", "").header.Get("Etag")
	s.expect(s.do("GET", "s?max_bytes=1", "", hIfMatch, part), 200)
	s.expect(s.do("GET", "s?offset=-1&live=long-poll", "", hIfMatch, s.tag("s")), 400)
}

// checkpointReader is like an edge, whose limited pages describe the stream as of a checkpoint.
type checkpointReader struct {
	store.Reader
	tail uint64
}

func (c checkpointReader) Read(ctx context.Context, name stream.Name, r store.ReadRequest) (*store.Page, error) {
	page, err := c.Reader.Read(ctx, name, r)
	if err == nil && r.Limited {
		page.Info.Tail, page.Info.Unconfirmed = c.tail, true
	}
	return page, err
}

func TestIfMatchOnAPageFromACheckpoint(t *testing.T) {
	s := serve(t, func(o *Options) { o.Reader = checkpointReader{o.Reader, 3} })
	old := s.create("s", plainText, "abc").header.Get("Etag")
	current := s.appendIf("s", old).header.Get("Etag")
	s.expect(s.do("GET", "s?max_bytes=1", "", hIfMatch, current), 200)
	s.expect(s.do("GET", "s?max_bytes=1", "", hIfMatch, old), 412, "Etag", current)
}

// formerReader is like an edge that has not heard of a deletion: its pages are of another stream
// than its lookups.
type formerReader struct {
	store.Reader
	former stream.Name
}

func (f formerReader) Read(ctx context.Context, _ stream.Name, r store.ReadRequest) (*store.Page, error) {
	return f.Reader.Read(ctx, f.former, r)
}

func TestIfMatchOnAPageOfAnEarlierStream(t *testing.T) {
	s := serve(t, func(o *Options) { o.Reader = checkpointReader{formerReader{o.Reader, nameOf("former")}, 3} })
	old := s.create("former", plainText, "old").header.Get("Etag")
	current := s.create("s", plainText, "new").header.Get("Etag")
	s.expect(s.do("GET", "s?max_bytes=1", "", hIfMatch, current), 503)
	s.expect(s.do("GET", "s?max_bytes=1", "", hIfMatch, old), 412, "Etag", current)
}

func TestTagOfAForkClosedWithoutData(t *testing.T) {
	s := serve(t, nil)
	s.create("s", plainText, "abc")
	s.expect(s.do("PUT", "fork", "", hForkedFrom, Root+"s"), 201)
	closed := s.do("POST", "fork", "", hStreamClosed, "true")
	s.expect(closed, 204, "Etag", s.tag("fork"))
}

func TestAttributesAndStreamHaveSeparateTags(t *testing.T) {
	s := serve(t, nil)
	content := s.create("s", plainText, "").header.Get("Etag")
	attributes := s.tag("__ds/attrs/s")
	put := func(header, tag string) reply {
		return s.do("PUT", "__ds/attrs/s", `{"title":"t"}`, "Content-Type", "application/json", header, tag)
	}
	s.expect(put(hIfMatch, content), 412)
	s.expect(s.appendIf("s", attributes), 412)
	s.expect(put(hIfNoneMatch, "W/"+attributes), 412)
	s.expect(put(hIfNoneMatch, "*"), 412)
	content = s.appendIf("s", content).header.Get("Etag")
	s.expect(put(hIfMatch, attributes), 204)
	s.expect(put(hIfNoneMatch, attributes), 204)
	s.expect(s.appendIf("s", content), 204)
}

func TestIfNoneMatchOnCreate(t *testing.T) {
	s := serve(t, nil)
	tag := s.create("s", plainText, "a", hIfNoneMatch, "*").header.Get("Etag")
	s.expect(s.do("PUT", "s", "", "Content-Type", plainText, hIfNoneMatch, "*"), 412, "Etag", tag)
	s.expect(s.do("PUT", "s", "", "Content-Type", "a/b", hIfNoneMatch, "*"), 412, "Etag", tag)
	s.expect(s.do("PUT", "s", "", "Content-Type", plainText, hIfNoneMatch, tag), 412)
	s.expect(s.do("PUT", "s", "", "Content-Type", plainText, hIfNoneMatch, `"other"`), 200, "Etag", tag)
	s.create("fork", plainText, "", hForkedFrom, "s", hIfNoneMatch, "*")
	s.expect(s.do("DELETE", "s", ""), 204)
	s.expect(s.do("PUT", "s", "", "Content-Type", plainText, hIfNoneMatch, "*"), 409)
}

func TestOneOfSeveralConditionalAppendsWins(t *testing.T) {
	s := serve(t, nil)
	tag := s.create("s", plainText, "").header.Get("Etag")
	var all sync.WaitGroup
	var won atomic.Int32
	for range 8 {
		all.Go(func() {
			if s.appendIf("s", tag).status == 204 {
				won.Add(1)
			}
		})
	}
	all.Wait()
	if body := s.do("GET", "s", "").body; won.Load() != 1 || body != "x" {
		t.Errorf("%d appends succeeded, and the stream has %q", won.Load(), body)
	}
}

func TestDuplicateComesBeforeIfMatch(t *testing.T) {
	s := serve(t, nil)
	empty := s.create("s", plainText, "").header.Get("Etag")
	own := s.appendIf("s", empty, asProducer(0)...).header.Get("Etag")
	s.push("s", plainText, "other", false)
	s.expect(s.appendIf("s", empty, asProducer(0)...), 204, "Etag", own)
	s.expect(s.appendIf("s", own, asProducer(1)...), 412)
	second := s.appendIf("s", s.tag("s"), asProducer(1)...)
	s.expect(second, 200) // the 412 did not use up the sequence number
	s.expect(s.appendIf("s", empty, asProducer(0)...), 204, "Etag", "")
	s.push("s", plainText, "", true)
	s.expect(s.appendIf("s", own, asProducer(1)...), 204, "Etag", second.header.Get("Etag"))
}

// transactJSON sends a transaction whose operations append the message 1, each with more fields.
func (s *server) transactJSON(fields ...string) (r reply, answers []frameResult) {
	s.t.Helper()
	for i := range fields {
		fields[i] = `{"content_type":"application/json","payload_base64":"MQ==",` + fields[i] + `}`
	}
	r = s.do("POST", "/work/k/$transaction", `{"operations":[`+strings.Join(fields, ",")+`]}`, "Content-Type", "application/json")
	if r.status == 200 {
		if err := json.Unmarshal([]byte(r.body), &answers); err != nil {
			s.t.Fatal(err)
		}
	}
	return r, answers
}

func withTwoStreams(t *testing.T) *server {
	s := serve(t, nil)
	s.expect(s.do("PUT", "/work", ""), 201)
	s.create("/work/k/a", "application/json", "")
	s.create("/work/k/b", "application/json", "")
	return s
}

func producedOperation(name string, seq int) string {
	return fmt.Sprintf(`"stream":%q,"producer":{"producer_id":"p","producer_seq":%d}`, name, seq)
}

func TestIfMatchInATransaction(t *testing.T) {
	s := withTwoStreams(t)
	a, b := s.tag("/work/k/a"), s.tag("/work/k/b")
	for tag, status := range map[string]int{a: 412, "unquoted": 400, "": 400} {
		r, _ := s.transactJSON(`"stream":"a"`, fmt.Sprintf(`"stream":"b","if_match":%q`, tag))
		s.expect(r, status)
	}
	r, answers := s.transactJSON(fmt.Sprintf(`"stream":"a","if_match":%q`, a), fmt.Sprintf(`"stream":"b","if_match":%q`, b))
	if r.status != 200 || answers[0].ETag != s.tag("/work/k/a") || answers[1].ETag != s.tag("/work/k/b") {
		t.Errorf("got %d %s", r.status, r.body)
	}
}

func TestPartlyRepeatedTransaction(t *testing.T) {
	s := withTwoStreams(t)
	s.transactJSON(producedOperation("a", 0))
	r, _ := s.transactJSON(producedOperation("a", 0), producedOperation("b", 0))
	if body := s.do("GET", "/work/k/b", "").body; r.status != 409 || !strings.Contains(r.body, "operation 1 is new") || body != "[]" {
		t.Errorf("got %d %s, and the stream has %s", r.status, r.body, body)
	}
}

func TestLateDuplicateGetsItsOwnOffset(t *testing.T) {
	s := withTwoStreams(t)
	send := func(seq int) reply {
		return s.do("POST", "/work/k/a", "[1,2]", append(asProducer(seq), "Content-Type", "application/json")...)
	}
	first := send(0).header.Get(hStreamNextOffset)
	newest := send(1).header.Get(hStreamNextOffset)
	s.expect(send(0), 204, hStreamNextOffset, first, hRecordStart, "0", hRecordNext, "2", hProducerSeq, "1")

	original, _ := s.transactJSON(producedOperation("b", 0), producedOperation("b", 1))
	again, _ := s.transactJSON(producedOperation("b", 0), producedOperation("b", 1))
	if want := strings.ReplaceAll(original.body, `"status":200`, `"status":204`); again.status != 200 || again.body != want {
		t.Errorf("the repeated transaction got %s, want %s", again.body, want)
	}

	s.expect(s.do("PUT", "/work/k/a/snapshot?record=3", "state"), 204)
	s.expect(s.do("PUT", "/work/k/a/retention?record=3", ""), 204)
	s.expect(send(0), 204, hStreamNextOffset, newest, hRecordStart, "", hRecordNext, "")
}

func TestLateDuplicateSucceedsIfTheLookupFails(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "application/json", "")
	s.store.Before = func(op string, _ stream.Name) error {
		if op == "head" {
			return errDraining
		}
		return nil
	}
	var r reply
	for _, seq := range []int{0, 1, 0} {
		r = s.do("POST", "s", "1", append(asProducer(seq), "Content-Type", "application/json")...)
	}
	s.expect(r, 204, hStreamNextOffset, offset(6), hRecordStart, "", hRecordNext, "")
}

func TestRefusalsNameTheValues(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "application/json", "[1,2,3]")
	for want, r := range map[string]reply{
		`has \"a/append\", the stream has \"application/json\"`: s.do("POST", "s", "x", "Content-Type", "a/append"),
		`has \"a/create\", the stream has \"application/json\"`: s.do("PUT", "s", "", "Content-Type", "a/create"),
		`has \"a/fork\", the stream has \"application/json\"`:   s.do("PUT", "f", "", "Content-Type", "a/fork", hForkedFrom, "s"),
		`application/json, not \"a/attrs\"`:                     s.do("PUT", "__ds/attrs/s", "{}", "Content-Type", "a/attrs"),
		`records: 3, not 7`:                                     s.do("POST", "s", "1", "Content-Type", "application/json", hRecordMatch, "7"),
	} {
		if !strings.Contains(r.body, want) {
			t.Errorf("%s lacks %s", r.body, want)
		}
	}
}
