package httpapi

import (
	"fmt"
	"net/http"
	"strings"

	"ursula/core/stream"
)

// parseProducerRange parses the producer headers of an append, which may have Producer-Seq-Range
// in place of Producer-Seq. It returns the last sequence number, and how many precede it.
//
// The header replaces Producer-Seq so that a server that does not know it must refuse the append
// (PROTOCOL.md 5.2.1) instead of counting it as one.
func parseProducerRange(head http.Header) (p stream.Producer, span uint64, err error) {
	text, found := header(head, hProducerRange)
	if !found {
		p, err = parseProducer(head)
		return p, 0, err
	}
	if _, both := head[hProducerSeq]; both || len(head[hProducerRange]) > 1 {
		return p, 0, fmt.Errorf("%w: Producer-Seq-Range is given once, and replaces Producer-Seq", errHeader)
	}
	from, to, _ := strings.Cut(text, "-")
	first, firstOK := parseInteger(from, maxInteger)
	last, lastOK := parseInteger(to, maxInteger)
	if !firstOK || !lastOK || first > last {
		return p, 0, fmt.Errorf("%w: Producer-Seq-Range is FIRST-LAST with 0 <= FIRST <= LAST < 2^53, not %.40q", errHeader, text)
	}
	single := head.Clone()
	single[hProducerSeq] = []string{to}
	p, err = parseProducer(single)
	return p, last - first, err
}
