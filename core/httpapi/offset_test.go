package httpapi

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
)

// countedUp is what the official Yjs server makes of an offset to read what follows it:
// the number behind the underscore, a double in JavaScript, and 1.
func countedUp(t *testing.T, token string) string {
	t.Helper()
	position, digits, _ := strings.Cut(token, "_")
	number, err := strconv.ParseFloat(digits, 64)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%s_%0*.0f", position, len(digits), number+1)
}

func TestAnOffsetThatWasCountedUpIsTheSame(t *testing.T) {
	s := serve(t, nil)
	next := s.create("s", "application/octet-stream", "before").header.Get(hStreamNextOffset)
	s.push("s", "application/octet-stream", "after", false)
	r := s.do("GET", "s?offset="+countedUp(t, next), "")
	if s.expect(r, 200, hStreamNextOffset, offset(11)); r.body != "after" {
		t.Errorf("read %q", r.body)
	}
	s.expect(s.do("GET", "s?offset="+countedUp(t, offset(11)), ""), 200, hStreamNextOffset, offset(11), "Content-Length", "0")
	s.expect(s.do("PUT", "fork", "", "Stream-Forked-From", "s", "Stream-Fork-Offset", countedUp(t, next)), 201, hStreamNextOffset, next)
}

// Clients that kept an offset of a deleted stream are sent to the beginning of its
// successor, whichever way they read, and never get a part of it.
func TestASuccessorRefusesOldOffsets(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "application/json", `[1]`)
	s.expect(s.do("DELETE", "s", ""), 204)
	s.create("s", "application/json", `["longer than before"]`)
	for _, query := range []string{"", "&live=long-poll", "&live=sse"} {
		r := s.do("GET", "s?offset="+offsetOf(1, 3)+query, "")
		if s.expect(r, 410, "Cache-Control", "no-store"); !strings.Contains(r.body, `"code":"offset-gone"`) {
			t.Errorf("%s: %s", query, r.body)
		}
	}
	if r := s.do("GET", "s?offset="+offsetOf(1, 0), ""); r.status != 200 || r.body != `["longer than before"]` {
		t.Errorf("from the beginning: %d %s", r.status, r.body)
	}
}

// A client with an offset that the stream shares only in part is sent to the end of the common
// part.
func TestAGoneOffsetSaysWhereToResume(t *testing.T) {
	s := serve(t, nil)
	common := s.create("s", "text/plain", "ab").header.Get(hStreamNextOffset)
	s.expect(s.do("PUT", "fork", "", "Stream-Forked-From", "s"), 201)
	s.push("s", "text/plain", "cd", false)
	s.push("fork", "text/plain", "other", false)
	for _, query := range []string{"", "&live=long-poll", "&live=sse"} {
		r := s.do("GET", "fork?offset="+offset(4)+query, "")
		if s.expect(r, 410, hStreamNextOffset, common); !strings.Contains(r.body, "after offset "+common) {
			t.Errorf("%s: %s", query, r.body)
		}
	}
	s.expect(s.do("GET", "fork?offset=-1&live=sse", "", "Last-Event-ID", offset(4)), 410, hStreamNextOffset, common)
	s.expect(s.do("GET", "fork?offset="+offsetOf(99, 4), ""), 410, hStreamNextOffset, offset(0))
}

// Where a fork diverges, every answer gives the offset that its source gave.
func TestAForkBeginsAtItsSourcesOffset(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "text/plain", "ab")
	at := offset(2)
	s.expect(s.do("PUT", "fork", "", "Stream-Forked-From", "s"), 201, hStreamNextOffset, at)
	s.expect(s.do("HEAD", "fork", ""), 200, hStreamNextOffset, at)
	s.expect(s.do("GET", "fork", ""), 200, hStreamNextOffset, at)
	_, events := s.tail("fork?live=sse&offset=" + at)
	events.expect("control", control(2, upToDate))
	s.expect(s.do("POST", "fork", "", "Stream-Closed", "true"), 204, hStreamNextOffset, at)
	events.expect("control", control(2, atEnd))
	s.expect(s.do("POST", "fork", "x", "Content-Type", "text/plain"), 409, hStreamNextOffset, at)
	s.expect(s.do("GET", "fork?live=long-poll&offset="+at, ""), 204, hStreamNextOffset, at)
}
