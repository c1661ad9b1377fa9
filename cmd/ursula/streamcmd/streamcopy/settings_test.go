package streamcopy

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"ursula/core/client"
	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// row returns a State message. Its writer sets an offset unless that is empty.
func row(key any, offset string) string {
	if offset != "" {
		offset = `,"offset":"` + offset + `"`
	}
	return fmt.Sprintf(`{"type":"t","key":"%v","headers":{"operation":"insert"%s}}`, key, offset)
}

func array(messages ...string) string { return "[" + strings.Join(messages, ",") + "]" }

var offsetField = regexp.MustCompile(`,"offset":"([^"]*)"`)

// messages returns the messages that a stream stores from an offset on.
func (s *site) messages(name, from string) (all []string) {
	s.t.Helper()
	defer func(settings namespace.Settings) { s.settings = settings }(s.settings)
	s.settings.MessageOffsets = false
	raw, err := client.Messages([]byte(s.do("GET", name+"?offset="+from, "").body))
	if err != nil {
		s.t.Fatal(err)
	}
	for _, m := range raw {
		all = append(all, string(m))
	}
	return all
}

func (s *site) header(name, header string) string { return s.do("HEAD", name, "").header.Get(header) }

// written returns the messages that a stream retains.
func (s *site) written(name string) string {
	return array(s.messages(name, s.header(name, "Stream-Retained-Offset"))...)
}

// appends returns how many State messages in a row have the same offset.
func (s *site) appends(name string) string {
	var counts []int
	last := ""
	for _, found := range offsetField.FindAllStringSubmatch(s.retained(name), -1) {
		if found[1] != last {
			counts, last = append(counts, 0), found[1]
		}
		counts[len(counts)-1]++
	}
	return fmt.Sprint(counts)
}

func copyOnce(t *testing.T, from, to *site, succeeds bool, says ...string) {
	t.Helper()
	newRun(from, to, false, "a").finish(t, succeeds, says...)
}

// shortenPages makes a site answer with at most some bytes.
func (s *site) shortenPages(limit int) {
	s.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
		query := r.URL.Query()
		if asked, _ := strconv.Atoi(query.Get("max_bytes")); asked > limit {
			query.Set("max_bytes", fmt.Sprint(limit))
			r.URL.RawQuery = query.Encode()
		}
		return serve(), nil
	}
}

func TestACopyKeepsTheAppendsOfStateMessages(t *testing.T) {
	for _, c := range []struct {
		source, target namespace.Switch
		own, appends   string
	}{{true, true, "", "[3 1 2]"}, {true, false, "", "[]"}, {false, true, "own", "[1 1 1 1 1 1]"}, {false, false, "own", "[1]"}} {
		for _, limit := range []int{1, 400, pageBytes} {
			from, to := newSites(t)
			from.settings.MessageOffsets, to.settings.MessageOffsets = c.source, c.target
			from.shortenPages(limit)
			from.create("s/a", asJSON, array(row(1, ""), "7", row(2, "own"), row(3, "")))
			from.append("s/a", row(4, ""))
			copyOnce(t, from, to, true)
			from.append("s/a", "8")
			from.append("s/a", array(row(5, ""), row(6, ""), "9"))
			copyOnce(t, from, to, true)
			copyOnce(t, from, to, true, "0 B appended")
			expect(t, "data", to.written("s/a"), array(row(1, ""), "7", row(2, c.own), row(3, ""), row(4, ""), "8", row(5, ""), row(6, ""), "9"))
			expect(t, fmt.Sprintf("appends of %+v", c), to.appends("s/a"), c.appends)
		}
	}
}

func TestStateMessagesAreSentInBatches(t *testing.T) {
	var rows []string
	for i := range 2000 {
		rows = append(rows, row(i, ""))
	}
	for offsets, want := range map[namespace.Switch]int{false: 1, true: 6} {
		from, to := newSites(t)
		to.settings.MessageOffsets = offsets
		from.create("s/a", asJSON, array(rows...))
		posts := 0
		to.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
			if r.Method == http.MethodPost {
				posts++
			}
			return serve(), nil
		}
		copyOnce(t, from, to, true)
		expect(t, "requests", posts, want)
		to.settings.MessageOffsets = true
		expect(t, "appends", to.appends("s/a"), fmt.Sprint(slices.Repeat([]int{1}, len(rows))))
	}
}

func TestTheOffsetsOfWritersAreCompared(t *testing.T) {
	from, to := newSites(t)
	from.create("s/a", asJSON, row(1, "mine"))
	to.create("s/a", asJSON, row(1, "yours"))
	copyOnce(t, from, to, false, "other values of headers.offset")
}

func TestAnAppendOfStateMessagesThatIsTooLargeIsSplit(t *testing.T) {
	from, to := newSite(t, "source", 0), newSite(t, "destination", 150)
	from.settings.MessageOffsets, to.settings.MessageOffsets = true, true
	from.create("s/a", asJSON, array(row(1, ""), row(2, ""), row(3, "")))
	from.append("s/a", row(4, ""))
	copyOnce(t, from, to, true, "is split")
	expect(t, "data", to.written("s/a"), from.written("s/a"))
	expect(t, "appends", to.appends("s/a"), "[1 2 1]")
}

func TestUnannouncedOffsetsAreRecognized(t *testing.T) {
	for _, c := range []struct {
		messages []string
		want     bool
	}{
		{[]string{row(1, "15"), row(2, "15"), row(3, "20")}, true},
		{[]string{row(1, "15"), "1"}, true},
		{[]string{row(1, "15")}, false},
		{[]string{row(1, "10"), row(2, "20")}, false},
		{[]string{row(1, "21"), "1"}, false},
		{[]string{row(1, "150"), row(2, "20")}, false},
		{[]string{row(1, "16"), row(2, "15"), row(3, "20")}, false},
		{[]string{row(1, ""), row(2, "20")}, false},
		{[]string{`{"headers":{"offset":"20"}}`}, false},
	} {
		page := content{Next: "20"}
		for _, m := range c.messages {
			page.add([]byte(m))
		}
		expect(t, fmt.Sprint(c.messages), page.showsEnds("10"), c.want)
	}
}

// All State messages are equal in some seeds, so that only counting aligns the streams.
func TestPositionsSurviveMarksTrimsAndSwitches(t *testing.T) {
	testtier.Slow(t)
	for seed := range uint64(36) {
		random := rand.New(rand.NewPCG(seed, 0))
		from, to := newSites(t)
		from.shortenPages([]int{100, 700, pageBytes}[seed%3])
		var all []string
		// ends holds the offset after each message, where an append ends.
		ends := []string{from.create("s/a", asJSON, "")}
		first, snapshot, copied, kept := 0, 0, 0, 0
		r := newRun(from, to, false, "a")
		for step := range 12 {
			for range 1 + random.IntN(3) {
				from.settings.MessageOffsets = random.IntN(3) > 0
				n := len(all)
				for range 1 + random.IntN(4) {
					m := row(len(all)*int(seed%2), "")
					if seed%2 == 1 && random.IntN(4) == 0 {
						m = fmt.Sprint(len(all))
					}
					all, ends = append(all, m), append(ends, "")
				}
				ends[len(all)] = from.append("s/a", array(all[n:]...))
			}
			if at := snapshot + 1 + random.IntN(len(all)-snapshot); ends[at] != "" {
				from.do("PUT", "__ds/snapshot/s/a?offset="+ends[at], fmt.Sprint(at))
				snapshot = at
			}
			if at := first + random.IntN(snapshot-first+1); ends[at] != "" && at > first {
				from.do("PUT", "__ds/retention/s/a?offset="+ends[at], "")
				first = at
			}
			if random.IntN(3) == 0 {
				continue
			}
			if first > copied {
				kept = first
			}
			from.settings.MessageOffsets, to.settings.MessageOffsets = random.IntN(2) == 0, random.IntN(2) == 0
			if random.IntN(2) == 0 {
				r = newRun(from, to, false, "a")
			}
			lost := random.IntN(4)
			to.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
				response := serve()
				if r.Method == http.MethodPost {
					if lost--; lost == -1 {
						return nil, errors.New("the response is lost")
					}
				}
				return response, nil
			}
			r.passes(t.Context(), 2)
			what := fmt.Sprintf("seed %d, step %d: ", seed, step)
			expect(t, what+"data", to.written("s/a"), array(all[kept:]...))
			if snapshot > 0 {
				expect(t, what+"after the snapshot", array(to.messages("s/a", to.header("s/a", "Stream-Snapshot-Offset"))...), array(all[snapshot:]...))
			}
			if copied = len(all); t.Failed() {
				t.Fatal(&r.messages)
			}
		}
	}
}

func TestDeleteTrimsAndRemovesACopyWithMarks(t *testing.T) {
	from, to := newSites(t)
	from.settings.MessageOffsets = true
	from.create("s/a", asJSON, array(row(1, "own"), row(2, ""), row(3, "")))
	copyOnce(t, from, to, true)
	to.settings.MessageOffsets = true
	from.compact("s/a", "state")
	from.append("s/a", array(row(4, ""), row(5, "")))
	newRun(from, to, true, "a").finish(t, true)
	expect(t, "data", to.written("s/a"), array(row(4, ""), row(5, "")))
	from.do("DELETE", "s/a", "")
	newRun(from, to, true, "a").finish(t, true)
	expect(t, "status", to.try("HEAD", "s/a", "").status, http.StatusNotFound)
}

// fold replaces all messages of a stream by some, for readers from the beginning.
func (s *site) fold(name string, messages ...string) {
	s.t.Helper()
	data, err := stream.FrameJSON(nil, []byte(array(messages...)), false)
	info, headErr := s.store.Head(s.t.Context(), stream.Name("v1/"+name))
	if err = errors.Join(err, headErr); err == nil {
		f := &stream.Fold{At: info.Tail, Records: info.Records, Size: uint64(len(data))}
		_, err = s.store.Change(s.t.Context(), &stream.Command{Op: stream.OpFold, Name: info.Name, ID: info.ID, Fold: f, Data: data})
	}
	if err != nil {
		s.t.Fatal(err)
	}
	expect(s.t, "the fold", len(s.messages(name, "-1")), len(messages))
}

func TestACopyHasWhatWasWrittenUntilItNeedsAFold(t *testing.T) {
	from, to := newSites(t)
	from.settings.MessageOffsets = true
	all := []string{row(1, ""), row(2, ""), row(2, ""), row(2, ""), row(2, ""), row(2, "")}
	copied := from.create("s/a", asJSON, array(all[:3]...))
	from.fold("s/a", all[:2]...)
	copyOnce(t, from, to, true)
	to.fold("s/a", all[:2]...)
	from.append("s/a", all[3])
	from.retain("s/a", copied)
	copyOnce(t, from, to, true)
	expect(t, "data", to.written("s/a"), array(all[:4]...))

	late := newSite(t, "late", 0)
	late.release = release02
	copyOnce(t, from, late, false, "needs its fold")
	expect(t, "data", late.written("s/a"), "[]")
	late.release = release03
	copyOnce(t, from, late, true, "begins with the source's fold")
	expect(t, "data", late.written("s/a"), array(all[:3]...))

	beyond := from.append("s/a", array(all[4:]...))
	from.do("PUT", "__ds/snapshot/s/a?offset="+beyond, "state")
	from.fold("s/a", all[:2]...)
	from.retain("s/a", beyond)
	copyOnce(t, from, to, false, "would lack rows", "use --delete")
	expect(t, "data", to.written("s/a"), array(all[:4]...))
	newRun(from, to, true, "a").finish(t, true, "copied again")
	expect(t, "data", to.written("s/a"), array(all[:2]...))
	expect(t, "snapshot", to.header("s/a", "Stream-Snapshot-Offset"), to.header("s/a", "Stream-Next-Offset"))
}

func frame(size int) string {
	return string(binary.AppendUvarint(nil, uint64(size))) + strings.Repeat("u", size)
}

func TestASnapshotInPlaceOfTrimmedUpdatesIsNotCopiedAsData(t *testing.T) {
	from, to := newSites(t)
	from.settings.Yjs, to.settings.Yjs = true, true
	from.create("s/a", asBytes, frame(3))
	copyOnce(t, from, to, true)
	from.append("s/a", frame(4))
	from.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
		if r.URL.Query().Has("offset") { // after the HEAD
			from.around = nil
			from.compact("s/a", "uuu")
			from.append("s/a", frame(9))
		}
		return serve(), nil
	}
	copyOnce(t, from, to, true)
	expect(t, "bootstrap", to.bootstrap("s/a"), "uuu|"+frame(9))
	expect(t, "document", to.do("GET", "s/a?offset=-1", "").body, frame(3)+frame(9))
}

func TestALiveReaderOfADocumentGetsTheSnapshotInAGap(t *testing.T) {
	for _, c := range []struct {
		yjs          namespace.Switch
		size         int
		filler, says string
	}{{true, 200, frame(200), ""}, {true, 500, "0", "too large for an append"}, {false, 200, "0", ""}} {
		from, to := newSite(t, "source", 0), newSite(t, "destination", 500)
		from.settings.Yjs, to.settings.Yjs = c.yjs, true
		from.create("s/a", asBytes, frame(3))
		copyOnce(t, from, to, true)
		at, live := to.header("s/a", "Stream-Next-Offset"), ""
		to.around = func(_ *http.Request, serve func() *http.Response) (*http.Response, error) {
			response := serve()
			page := to.do("GET", "s/a?offset="+at, "")
			at, live = page.next(), live+page.body
			return response, nil
		}
		from.append("s/a", frame(4))
		from.compact("s/a", strings.Repeat("u", c.size))
		from.append("s/a", frame(9))
		copyOnce(t, from, to, true, c.says)
		expect(t, "what the reader got", live, c.filler+frame(9))
		copyOnce(t, from, to, true, "0 B appended")
		expect(t, "document", to.do("GET", "s/a?offset=-1", "").body, frame(c.size)+frame(9))
	}
}

func TestADocumentIsClosedAndStaysRecognized(t *testing.T) {
	for _, ignored := range []bool{false, true} {
		from, to := newSites(t)
		to.settings.Yjs = true
		to.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
			if ignored && r.Header.Get("Stream-Closed") != "" { // as the provider sends it
				r.Header.Set("Content-Type", asBytes)
			}
			return serve(), nil
		}
		from.create("s/a", asBytes, frame(3), "Stream-Closed", "true")
		copyOnce(t, from, to, true)
		expect(t, "closed", to.header("s/a", "Stream-Closed"), "true")
		copyOnce(t, from, to, true)
		from.do("DELETE", "s/a", "")
		newRun(from, to, true, "a").finish(t, true)
		expect(t, "status", to.try("HEAD", "s/a", "").status, http.StatusNotFound)
	}
}

// A closure without a checkpoint is sent once, so the copy must look again if it gets no answer.
func TestAClosureWithoutAnAnswerIsSettled(t *testing.T) {
	for _, delivered := range []bool{false, true} {
		from, to := newSites(t)
		to.settings.Yjs = true
		lost := 0
		to.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
			switch {
			case r.Method != http.MethodPost || r.Header.Get("Stream-Closed") == "":
			case r.Header.Get("Producer-Id") != "":
				r.Header.Set("Content-Type", asBytes) // so that the bucket ignores it
			case lost == 0:
				if lost++; delivered {
					serve()
				}
				return nil, io.ErrUnexpectedEOF
			}
			return serve(), nil
		}
		from.create("s/a", asBytes, frame(3), "Stream-Closed", "true")
		copyOnce(t, from, to, true)
		expect(t, "closed, and lost answers", fmt.Sprint(to.header("s/a", "Stream-Closed"), lost), "true1")
	}
}

func TestAppendsToADocumentEndBetweenFrames(t *testing.T) {
	for _, limit := range []int{1, 77, pageBytes} {
		from, to := newSite(t, "source", 0), newSite(t, "destination", 500)
		from.release, to.settings.Yjs = other, true
		from.shortenPages(limit)
		document := strings.Repeat(frame(5)+frame(130)+frame(400), 4)
		from.create("s/a", asBytes, document)
		copyOnce(t, from, to, true)
		expect(t, "data", to.retained("s/a"), document)
		for part := range strings.SplitSeq(to.bootstrap("s/a"), "|") {
			expect(t, "bytes outside of frames", strings.NewReplacer(frame(5), "", frame(130), "", frame(400), "").Replace(part), "")
		}

		from.append("s/a", frame(600))
		copyOnce(t, from, to, false, "Yjs update of 602 B is too large")
		to.settings.Yjs = false
		copyOnce(t, from, to, true)
		expect(t, "data", to.retained("s/a"), document+frame(600))
		expect(t, "closed", to.header("s/a", "Stream-Closed"), "")
	}
}

// Earlier releases stored the offsets of another server with the messages, and counted them in its
// checkpoints.
func TestAReleasedCopyWithTheSourcesOffsetsResumes(t *testing.T) {
	for _, target := range []release{current, release02} {
		from, to := newSites(t)
		from.release, to.release, from.settings.MessageOffsets = other, target, true
		from.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
			if r.URL.Path == "/v1" && r.URL.RawQuery == "" { // the usage
				return page(http.StatusNotFound), nil
			}
			response := serve()
			response.Header.Del("Stream-Extensions")
			return response, nil
		}
		from.create("s/a", asJSON, array(row(1, ""), row(2, ""), row(3, ""), row(4, "")))
		var served []json.RawMessage
		if err := json.Unmarshal([]byte(from.retained("s/a")), &served); err != nil {
			t.Fatal(err)
		}
		to.create("s/a", asJSON, "")
		s, _ := to.location("s/").open("a", nil)
		position := 0
		for _, m := range served {
			q := client.Sequence{Producer: producer, Epoch: uint64(position)}
			if position += len(m) + len(messageEnd); target == current {
				q = origin{created: true}.sequence(newCheckpoints(from.location("s/").Canonical()+"a").data, int64(position))
			}
			if _, err := s.AppendOnce(t.Context(), q, asJSON, m); err != nil {
				t.Fatal(err)
			}
		}
		from.append("s/a", row(5, ""))
		copyOnce(t, from, to, true)
		expect(t, "data", array(to.messages("s/a", "-1")...), array(string(served[0]), string(served[1]), string(served[2]), string(served[3]), row(5, "")))
		from.do("DELETE", "s/a", "")
		newRun(from, to, true, "a").finish(t, target == current)
	}
}
