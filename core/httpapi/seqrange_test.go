package httpapi

import (
	"net/http"
	"testing"
)

func TestAnAppendTakesARangeOfSequenceNumbers(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "application/json", "")
	send := func(body, epoch string, seq ...string) reply {
		return s.do(http.MethodPost, "s", body, append(seq, "Content-Type", "application/json", hProducerID, "p", hProducerEpoch, epoch)...)
	}
	s.expect(send("[0]", "0", hProducerRange, "1-2"), 409, hProducerExpected, "0")
	s.expect(send("0", "0", hProducerSeq, "0"), 200)
	s.expect(send("[1,2,3]", "0", hProducerRange, "1-3"), 200, hProducerSeq, "3", hRecordNext, "4")
	s.expect(send("[1,2,3]", "0", hProducerRange, "1-3"), 204, hProducerSeq, "3", hRecordNext, "4")
	s.expect(send("[0,1,2]", "0", hProducerRange, "0-2"), 204, hProducerSeq, "3", hRecordNext, "")
	s.expect(send("[3,4]", "0", hProducerRange, "3-4"), 409, hProducerExpected, "4", hProducerReceived, "3")
	s.expect(send("[5,6]", "0", hProducerRange, "5-6"), 409, hProducerExpected, "4", hProducerReceived, "5")
	s.expect(send("4", "0", hProducerSeq, "4"), 200, hProducerSeq, "4")
	s.expect(send("[5,6]", "1", hProducerRange, "5-6"), 400)
	s.expect(send("[5,6]", "1", hProducerRange, "0-1"), 200, hProducerEpoch, "1", hProducerSeq, "1")
	s.expect(send("[7,8]", "0", hProducerRange, "5-6"), 403, hProducerEpoch, "1")
	for _, bad := range []string{"", "2", "2-", "-2", "3-2", "2-3-4", "2-9007199254740992", "a-b"} {
		s.expect(send("7", "1", hProducerRange, bad), 400)
	}
	s.expect(send("7", "1", hProducerRange, "2-2", hProducerSeq, "2"), 400)
	s.expect(s.do(http.MethodPost, "s", "7", "Content-Type", "application/json", hProducerRange, "0-0"), 400)
	s.expect(s.do(http.MethodHead, "s", ""), 200, hRecordNext, "7")
}
