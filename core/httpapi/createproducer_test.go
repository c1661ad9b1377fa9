package httpapi

import (
	"net/http"
	"strings"
	"testing"
)

// inEpoch3 returns the headers of a write of JSON by the producer p in epoch 3, and further ones.
func inEpoch3(headers ...string) []string {
	return append(headers, "Content-Type", "application/json", hProducerID, "p", hProducerEpoch, "3")
}

func TestAPutRecordsItsProducer(t *testing.T) {
	s := serve(t, nil)
	first := inEpoch3(hProducerSeq, "0")
	created := s.do(http.MethodPut, "s", "[1,2]", first...)
	s.expect(created, 201, hProducerEpoch, "3", hProducerSeq, "0", hRecordStart, "0", hRecordNext, "2")
	s.expect(s.do(http.MethodPut, "s", "[1,2]", first...), 200, hProducerEpoch, "", hProducerSeq, "", hRecordNext, "2")
	s.expect(s.do(http.MethodPut, "s", "[1,2]", inEpoch3(hProducerSeq, "0", hStreamTTL, "60")...), 409)
	s.expect(s.do(http.MethodPost, "s", "[1,2]", first...), 204, hProducerSeq, "0", hRecordStart, "0", hRecordNext, "2")
	s.expect(s.do(http.MethodPost, "s", "3", inEpoch3(hProducerSeq, "1")...), 200, hRecordStart, "2", hRecordNext, "3")
}

func TestAPutOnAnExistingStreamRecordsNoProducer(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "application/json", "")
	first := inEpoch3(hProducerSeq, "0")
	s.expect(s.do(http.MethodPut, "s", "1", first...), 200, hProducerEpoch, "", hProducerSeq, "", hRecordNext, "0")
	s.expect(s.do(http.MethodPost, "s", "1", first...), 200, hRecordStart, "0", hRecordNext, "1")
}

func TestAPutWithAProducerClosesItsStream(t *testing.T) {
	s := serve(t, nil)
	last := inEpoch3(hProducerSeq, "0", hStreamClosed, "true")
	s.expect(s.do(http.MethodPut, "s", "1", last...), 201, hStreamClosed, "true", hProducerSeq, "0")
	s.expect(s.do(http.MethodPut, "s", "1", last...), 200, hStreamClosed, "true", hProducerSeq, "")
	s.expect(s.do(http.MethodPost, "s", "1", last...), 204, hStreamClosed, "true", hRecordNext, "1")
	s.expect(s.do(http.MethodPost, "s", "2", inEpoch3(hProducerSeq, "1")...), 409)
}

func TestAPutTakesARangeOfSequenceNumbers(t *testing.T) {
	s := serve(t, nil)
	first := inEpoch3(hProducerRange, "0-2")
	s.expect(s.do(http.MethodPut, "s", "[0,1,2]", first...), 201, hProducerSeq, "2")
	s.expect(s.do(http.MethodPost, "s", "[0,1,2]", first...), 204, hRecordStart, "0", hRecordNext, "3")
	s.expect(s.do(http.MethodPost, "s", "3", inEpoch3(hProducerSeq, "3")...), 200, hRecordNext, "4")
}

func TestAPutWithAnUnsupportedProducerCreatesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		body    string
		headers []string
	}{
		"no sequence number":      {"1", inEpoch3()},
		"a later sequence number": {"1", inEpoch3(hProducerSeq, "1")},
		"a later range":           {"[1,2]", inEpoch3(hProducerRange, "1-2")},
		"no body":                 {"", inEpoch3(hProducerSeq, "0")},
		"no body, and closed":     {"", inEpoch3(hProducerSeq, "0", hStreamClosed, "true")},
		"an empty array":          {"[]", inEpoch3(hProducerSeq, "0")},
		"a fork":                  {"1", inEpoch3(hProducerSeq, "0", hForkedFrom, "source")},
	} {
		t.Run(name, func(t *testing.T) {
			s := serve(t, nil)
			s.create("source", "application/json", "")
			refusal := s.do(http.MethodPut, "s", c.body, c.headers...)
			s.expect(refusal, 400)
			if !strings.Contains(refusal.body, "invalid-header") {
				t.Errorf("the problem is %s", refusal.body)
			}
			s.expect(s.do(http.MethodHead, "s", ""), 404)
		})
	}
}
