package httpapi

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"

	"ursula/core/stream"
)

// tokenRecords advertises that the records of a stream have numbers.
const tokenRecords = "json-record-coordinates-v1"

// Refusals of reads by record.
var (
	errTrimmed      = errors.New("record is not kept any more")
	errBeyondRecord = errors.New("stream does not have so many records")
)

// recordError says which records a stream has.
type recordError struct {
	error
	info stream.Info
}

func (e *recordError) Unwrap() error { return e.error }

// explain sets the headers that lead a client back to records that are there.
func (e *recordError) explain(head http.Header) {
	advertise(head, tokenRecords)
	setUint(head, hRecordFirst, e.info.FirstRecord)
	setUint(head, hRecordNext, e.info.Records)
}

// advertiseRecords says that the records of a stream have numbers, if they have.
func advertiseRecords(head http.Header, info *stream.Info) {
	if info.Counted {
		advertise(head, tokenRecords)
	}
}

// setRecords says which records an operation has added.
func setRecords(head http.Header, r stream.Records) {
	if !r.Counted {
		return
	}
	advertise(head, tokenRecords)
	if r.Known() {
		setUint(head, hRecordStart, r.From)
		setUint(head, hRecordNext, r.To)
	}
}

// createdRecords returns the records of a stream that a request has made, or confirmed, with initial data that has some.
func createdRecords(result *stream.Result, initial uint64) stream.Records {
	r := stream.Records{From: result.Info.Records, To: result.Info.Records, Counted: result.Info.Counted}
	if result.Created && r.Counted {
		r.From -= initial
	}
	return r
}

// describeRetained advertises numbers of records, and says which records a stream retains, if they have numbers.
func describeRetained(head http.Header, info *stream.Info) {
	advertiseRecords(head, info)
	setRetained(head, info)
}

// setRetained sets the earliest offset that a stream retains, and its range of records if they have numbers.
func setRetained(head http.Header, info *stream.Info) {
	setRetainedOffset(head, info)
	if info.Counted {
		setUint(head, hRecordFirst, info.FirstRecord)
		setUint(head, hRecordNext, info.Records)
	}
}

// describeHistory sets what HEAD says of a stream's records, and of the digest of its bytes.
func describeHistory(head http.Header, info *stream.Info) {
	describeRetained(head, info)
	if info.Digest != nil {
		sum := info.Digest.Sum()
		head[hStreamDigest] = []string{fmt.Sprintf("sha-256=:%s:", base64.StdEncoding.EncodeToString(sum[:]))}
		head[hDigestStart] = []string{info.At(info.Digest.From).String()}
	}
}

// recordMatch parses the number of records that a stream must have for an append.
func recordMatch(head http.Header) (*uint64, error) {
	text, found := header(head, hRecordMatch)
	if !found {
		return nil, nil
	}
	number, ok := parseInteger(text, maxInteger)
	if !ok {
		return nil, fmt.Errorf("%w: Stream-Record-Match %.40q", errHeader, text)
	}
	return &number, nil
}
