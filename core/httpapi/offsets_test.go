package httpapi

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// sameSettings gives every bucket the same settings.
type sameSettings struct {
	atomic.Pointer[namespace.Settings]
	err      error
	uncached bool
}

func (s *sameSettings) Cached(string) (namespace.Settings, bool) {
	if s.uncached {
		return namespace.Settings{}, false
	}
	return *s.Load(), true
}

func (s *sameSettings) Find(context.Context, stream.Name) (namespace.Settings, error) {
	return *s.Load(), s.err
}

func serveWith(t *testing.T, settings namespace.Settings, change func(*Options)) (*server, *sameSettings) {
	all := new(sameSettings)
	all.Store(&settings)
	return serve(t, func(o *Options) {
		if o.Settings = all; change != nil {
			change(o)
		}
	}), all
}

func change(key, offset string) string {
	if offset != "" {
		offset = `,"offset":"` + offset + `"`
	}
	return `{"type":"t","key":"` + key + `","headers":{"operation":"insert"` + offset + `}}`
}

func array(messages ...string) string { return "[" + strings.Join(messages, ",") + "]" }

func (s *server) appendJSON(path string, messages ...string) (next string) {
	s.t.Helper()
	r := s.do("POST", path, array(messages...), "Content-Type", "application/json")
	s.expect(r, http.StatusNoContent)
	return r.header.Get(hStreamNextOffset)
}

func elements(t *testing.T, text string) (all []string) {
	t.Helper()
	var raw []json.RawMessage
	if err := json.Unmarshal([]byte(text), &raw); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	for _, m := range raw {
		all = append(all, string(m))
	}
	return all
}

// pages reads a stream from its start to its tail.
func (s *server) pages(path, query string, headers ...string) (all []reply) {
	s.t.Helper()
	for next := "-1"; ; {
		r := s.do("GET", path+"?offset="+next+query, "", headers...)
		if r.status != http.StatusOK {
			s.t.Fatalf("read from %s: %d %s", next, r.status, r.body)
		}
		if all, next = append(all, r), r.header.Get(hStreamNextOffset); r.header.Get(hStreamUpToDate) == "true" {
			return all
		}
	}
}

// dataEvents returns the data events up to the control event that says "up to date".
func (r *sseReader) dataEvents() (data []string) {
	for {
		switch e, ok := r.next(); {
		case !ok:
			r.t.Fatal("the events ended")
		case e.kind == "data":
			data = append(data, e.data)
		case strings.Contains(e.data, `"upToDate":true`):
			return data
		}
	}
}

func TestEveryKindOfReadGivesTheEndOfEachMessagesAppend(t *testing.T) {
	testtier.Large(t)
	for seed := range uint64(12) {
		random := rand.New(rand.NewPCG(seed, 0))
		s, _ := serveWith(t, namespace.Settings{MessageOffsets: true}, func(o *Options) { o.PageBytes = 50 + random.Int64N(500) })
		s.store.Piece = 1 + random.Uint64N(1<<(seed%9+1))
		s.create("s", "application/json", "")
		live := s.open("GET", "s?offset=-1&live=sse", "")
		events, list := newSSEReader(t, live.Body), s.followList("s")
		events.dataEvents()
		list.report()

		var want, ends, written, heard, listed []string
		for range 12 {
			var keys, messages []string
			for range 1 + random.IntN(5) {
				key := strings.Repeat(" ,", random.IntN(9))
				m := []string{change(key, ""), change(key, "own"), `"` + key + `"`}[random.IntN(3)]
				keys, messages = append(keys, key), append(messages, m)
			}
			end := s.appendJSON("s", messages...)
			ends, written = append(ends, end), append(written, messages...)
			for i, m := range messages {
				if m[0] == '{' {
					m = change(keys[i], end)
				}
				want = append(want, m)
			}
			heard = append(heard, elements(t, events.dataEvents()[0])...)
			listed = append(listed, elements(t, list.report().content())...)
		}
		live.Body.Close()

		got := map[string][]string{"live SSE": heard, "live list": listed}
		for _, r := range s.pages("s", "") {
			got["pages"] = append(got["pages"], elements(t, r.body)...)
			if next := r.header.Get(hStreamNextOffset); !slices.Contains(ends, next) && slices.ContainsFunc(want, func(m string) bool {
				return strings.Contains(m, `"offset":"`) && slices.Contains(elements(t, r.body), m) && m[len(m)-36:len(m)-3] > next
			}) {
				t.Errorf("seed %d: a page ends at %s, inside an append", seed, next)
			}
		}
		for _, r := range s.pages("s", "&max_bytes=400") {
			if got["max_bytes"] = append(got["max_bytes"], elements(t, r.body)...); len(r.body) > 400 {
				t.Errorf("seed %d: %d bytes for max_bytes=400", seed, len(r.body))
			}
		}
		for _, r := range s.pages("s", "&live=long-poll", "Accept", typeLines) {
			got["NDJSON"] = append(got["NDJSON"], strings.Split(strings.TrimSuffix(r.body, "\n"), "\n")...)
		}
		for n := 0; n < len(want); n += 2 {
			r := s.do("GET", "s?max_records=2&record="+strconv.Itoa(n), "")
			got["records"] = append(got["records"], strings.Split(strings.TrimSuffix(r.body, "\n"), "\n")...)
		}
		for _, query := range []string{"offset=-1", "offset=-1&max_bytes=300", "record=0&max_records=2"} {
			res := s.open("GET", "s?live=sse&"+query, "")
			for _, data := range newSSEReader(t, res.Body).dataEvents() {
				got[query] = append(got[query], elements(t, data)...)
			}
			res.Body.Close()
		}
		got["list"] = elements(t, s.followList("s").report().content())
		for _, part := range s.partsOf(s.do("GET", "__ds/bootstrap/s", ""))[1:] {
			got["bootstrap"] = append(got["bootstrap"], strings.TrimPrefix(part, "application/json "))
		}
		for how, messages := range got {
			if !slices.Equal(messages, want) {
				t.Fatalf("seed %d, %s:\n%q, want\n%q", seed, how, messages, want)
			}
		}
		sum, digest := sha256.Sum256([]byte(strings.Join(written, "\n")+"\n")), s.do("HEAD", "s", "").header.Get("Stream-Digest")
		if !strings.Contains(digest, hex.EncodeToString(sum[:])) && !strings.Contains(digest, base64.StdEncoding.EncodeToString(sum[:])) {
			t.Errorf("seed %d: the digest %s is not that of what was written", seed, digest)
		}
	}
}

func TestMessagesBeforeAndAfterTheSetting(t *testing.T) {
	s, settings := serveWith(t, namespace.Settings{}, nil)
	s.store.Piece = 1
	s.create("s", "application/json", "")
	end := s.appendJSON("s", change("a", ""), change("b", "own"))
	before := s.do("GET", "s", "")
	if want := []string{change("a", ""), change("b", "own")}; !slices.Equal(elements(t, before.body), want) {
		t.Errorf("without the setting: %s", before.body)
	}

	settings.Store(&namespace.Settings{MessageOffsets: true})
	middle := offset(uint64(len(change("a", "") + messageEnd)))
	r := s.do("GET", "s", "", "If-None-Match", before.header.Get("Etag"))
	s.expect(r, http.StatusOK, hStreamExtensions, tokenRecords+", "+TokenOffsets)
	if !slices.Equal(elements(t, r.body), []string{change("a", middle), change("b", end)}) {
		t.Errorf("older messages: %s", r.body)
	}
	s.appendJSON("s", change("c", ""), change("d", ""))

	settings.Store(&namespace.Settings{})
	if r := s.do("GET", "s?offset="+end, "", "Accept", typeLines); r.body != change("c", "")+"\n"+change("d", "")+"\n" {
		t.Errorf("after the setting: %q", r.body)
	}
	settings.err = store.ErrUnavailable
	s.expect(s.do("GET", "s", ""), http.StatusServiceUnavailable)
}

func TestAForkEndsTheAppendThatItCuts(t *testing.T) {
	s, _ := serveWith(t, namespace.Settings{MessageOffsets: true}, nil)
	first := s.create("s", "application/json", array(change("a", ""), change("b", ""))).header.Get(hStreamNextOffset)
	s.appendJSON("s", change("c", ""), change("d", ""), change("e", ""))
	cut := s.create("fork", "application/json", "", hForkedFrom, Root+"s", hForkOffset, first, hForkSubOffset, "2").header.Get(hStreamNextOffset)
	own := s.appendJSON("fork", change("x", ""), change("y", ""))
	s.create("grandchild", "application/json", "", hForkedFrom, Root+"fork")
	want := []string{change("a", first), change("b", first), change("c", cut), change("d", cut), change("x", own), change("y", own)}
	for _, path := range []string{"fork", "grandchild"} {
		for _, query := range []string{"", "&max_bytes=1"} {
			var got []string
			for _, r := range s.pages(path, query) {
				got = append(got, elements(t, r.body)...)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s%s:\n%q, want\n%q", path, query, got, want)
			}
		}
	}
}

func TestEachAppendOfABatchOrTransactionHasItsOffset(t *testing.T) {
	s, _ := serveWith(t, namespace.Settings{MessageOffsets: true}, nil)
	s.expect(s.do("PUT", "/team", ""), http.StatusCreated)
	s.create("/team/k/s", "application/json", "")
	two := array(change("a", ""), change("b", ""))
	frame := string(binary.BigEndian.AppendUint32(nil, uint32(len(two)))) + two
	operation := fmt.Sprintf(`{"stream":"s","content_type":"application/json","payload_base64":%q}`, base64.StdEncoding.EncodeToString([]byte(two)))
	var want []string
	for _, r := range []reply{
		s.do("POST", "/team/k/s/append-batch", frame+frame, "Content-Type", "application/json"),
		s.do("POST", "/team/k/$transaction", `{"operations":`+array(operation, operation)+`}`, "Content-Type", "application/json"),
	} {
		var results []frameResult
		if err := json.Unmarshal([]byte(r.body), &results); err != nil || len(results) != 2 {
			t.Fatal(r.body, err)
		}
		for _, result := range results {
			want = append(want, change("a", result.NextOffset), change("b", result.NextOffset))
		}
	}
	if got := elements(t, s.do("GET", "/team/k/s", "").body); !slices.Equal(got, want) {
		t.Errorf("%q, want\n%q", got, want)
	}
}

func TestAnAppendLooksUpSettingsThatAreNotCached(t *testing.T) {
	s, settings := serveWith(t, namespace.Settings{MessageOffsets: true}, nil)
	settings.uncached = true
	s.create("s", "application/json", "")
	settings.err = store.ErrUnavailable
	s.expect(s.do("POST", "s", array(change("a", ""), change("b", "")), "Content-Type", "application/json"), http.StatusServiceUnavailable)
	s.expect(s.do("POST", "s", "[1,2]", "Content-Type", "application/json"), http.StatusNoContent)
	settings.err = nil
	end := s.do("POST", "s", array(change("c", ""), change("d", "")), "Content-Type", "application/json").header.Get(hStreamNextOffset)
	if got, want := s.do("GET", "s", "").body, "[1,\n2,\n"+change("c", end)+",\n"+change("d", end)+"]"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
