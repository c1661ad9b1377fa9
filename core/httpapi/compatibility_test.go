package httpapi

import (
	"net/http"
	"testing"
)

func TestCreateReportsTheLifetime(t *testing.T) {
	s := serve(t, nil)
	for _, status := range []int{http.StatusCreated, http.StatusOK} {
		s.expect(s.do("PUT", "ttl", "", "Stream-TTL", "99"), status, hStreamTTL, "99", hStreamExpiresAt, "")
		s.expect(s.do("PUT", "until", "", "Stream-Expires-At", "2999-01-01T00:00:00Z"), status, hStreamTTL, "", hStreamExpiresAt, "2999-01-01T00:00:00Z")
		s.expect(s.do("PUT", "forever", ""), status, hStreamTTL, "", hStreamExpiresAt, "")
	}
}

// Readers of lines and of arrays follow one stream, and each gets its own form of the same events.
func TestEventsAsLines(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "application/json", "[1,[2]]")
	follow := func(query, accept, dataType string) *sseReader {
		res := s.open("GET", "s?live=sse&"+query, "", "Accept", accept)
		t.Cleanup(func() { res.Body.Close() })
		s.expect(reply{status: res.StatusCode, header: res.Header}, http.StatusOK, hDataContentType, dataType)
		return newSSEReader(t, res.Body)
	}
	lines := follow("offset=-1", "text/event-stream, "+typeLines, typeLines)
	array := follow("offset=-1", "text/event-stream", "application/json")
	lines.expect("data", "1\n[2]\n", "control", control(8, upToDate))
	array.expect("data", "[1,[2]]", "control", control(8, upToDate))
	s.push("s", "application/json", "3,\n4,\n", true)
	lines.expect("data", "3\n4\n", "control", control(14, atEnd))
	array.expect("data", "[3,4]", "control", control(14, atEnd))
	follow("record=0&max_records=3", typeLines, typeLines).expect("data", "1\n[2]\n3\n", "data", "4\n")
	follow("record=3&record_view=envelope", typeLines, typeEnvelope).expect("data", `{"record":3,"value":4}`)
}

func TestAClientShortensItsLongPoll(t *testing.T) {
	s := serve(t, nil) // no test waits for this server's own timeout
	s.create("s", "text/plain", "")
	for value, status := range map[string]int{"0": http.StatusNoContent, "1": http.StatusNoContent, "soon": http.StatusBadRequest} {
		s.expect(s.do("GET", "s?offset=now&live=long-poll&timeout_ms="+value, ""), status)
	}
	short := serve(t, func(o *Options) { o.LongPoll = 1 })
	short.create("s", "text/plain", "")
	short.expect(short.do("GET", "s?offset=now&live=long-poll&timeout_ms=9007199254740991", ""), http.StatusNoContent)
}
