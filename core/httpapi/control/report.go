package control

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/wake"
)

// Limits on the body of a callback, ack or release request from a subscription's worker. They bound
// the memory that decoding needs.
const (
	// maxAcks limits acks plus attempts. It is twice the maximum number of streams in one
	// notification to a worker.
	maxAcks     = 20_000
	maxAckBytes = 2 * stream.MaxNameBytes // limit on an ack's decoded path and offset together
	// maxGap is the most bytes of JSON to read before, between or after the acks.
	maxGap = 1 << 20
)

// readReport parses the request in which a subscription's worker reports its progress: the bearer
// token and the JSON body.
func readReport(r *http.Request) (subscription.Report, error) {
	scheme, token, ok := strings.Cut(r.Header.Get("Authorization"), " ")
	if !ok || !strings.EqualFold(scheme, "Bearer") || token == "" {
		return subscription.Report{}, errBearer
	}
	d := reportDecoder{text: io.LimitedReader{R: r.Body, N: maxGap}, report: subscription.Report{Token: token}}
	d.json = json.NewDecoder(&d.text)
	d.json.DisallowUnknownFields()
	err := d.object()
	if err != nil && d.text.N == 0 {
		err = fmt.Errorf("%d bytes have no complete ack", maxGap)
	}
	if err != nil && !errors.Is(err, errTooMany) {
		err = fmt.Errorf("%w: %.200v", errBody, err)
	}
	return d.report, err
}

// reportDecoder decodes the JSON body of a request from a subscription's worker. It decodes the
// items of its arrays one at a time, so that the JSON decoder never has to buffer the whole body.
type reportDecoder struct {
	text   io.LimitedReader // the body; text.N is reset to maxGap after each item
	json   *json.Decoder
	report subscription.Report
}

func (d *reportDecoder) object() error {
	if err := d.expect('{'); err != nil {
		return err
	}
	for d.json.More() {
		token, err := d.json.Token()
		if name, ok := token.(string); ok {
			err = d.member(name)
		}
		if err != nil {
			return err
		}
	}
	if err := d.expect('}'); err != nil {
		return err
	}
	if _, err := d.json.Token(); !errors.Is(err, io.EOF) || d.text.N == 0 {
		return errors.New("text follows the object")
	}
	return nil
}

// member decodes the value of the named JSON field. Like json.Unmarshal, it matches names
// case-insensitively.
func (d *reportDecoder) member(name string) error {
	switch strings.ToLower(name) {
	case "wake_id":
		return d.json.Decode(&d.report.WakeID)
	case "generation":
		return d.json.Decode(&d.report.Generation)
	case "token":
		// A worker may repeat the token of its claim along with the wake's ID. Only the header
		// counts.
		return d.json.Decode(new(string))
	case "done":
		return d.json.Decode(&d.report.Done)
	case "list":
		return d.json.Decode(&d.report.List)
	case "keep_skipped":
		return d.json.Decode(&d.report.KeepSkipped)
	case "acks":
		return d.array(name, d.ack)
	case "attempts":
		return d.array(name, d.attempt)
	}
	return fmt.Errorf("unknown field %.80q", name)
}

func (d *reportDecoder) array(name string, item func() error) error {
	switch token, err := d.json.Token(); {
	case err != nil || token == nil:
		return err
	case token != json.Delim('['):
		return fmt.Errorf("%s is not an array", name)
	}
	for d.json.More() {
		if err := item(); err != nil {
			return err
		}
		d.text.N = maxGap
	}
	return d.expect(']')
}

func (d *reportDecoder) ack() error {
	var ack struct {
		Stream string `json:"stream"`
		// Path is an alias of "stream", which the protocol's reference server also accepts.
		Path   string `json:"path"`
		Offset string `json:"offset"`
		Closed bool   `json:"closed"`
	}
	if err := d.json.Decode(&ack); err != nil {
		return err
	}
	path := cmp.Or(ack.Stream, ack.Path)
	d.report.Acks = append(d.report.Acks, subscription.Ack{Stream: path, Offset: ack.Offset, Closed: ack.Closed})
	return d.check(path, ack.Offset)
}

func (d *reportDecoder) attempt() error {
	var attempt subscription.AttemptAt
	if err := d.json.Decode(&attempt); err != nil {
		return err
	}
	attempt.Error = wake.CutError(attempt.Error)
	d.report.Attempts = append(d.report.Attempts, attempt)
	return d.check(attempt.Stream, attempt.Offset)
}

// check validates the ack or attempt that was added last.
func (d *reportDecoder) check(path, offset string) error {
	switch {
	case path == "":
		return errors.New("an ack or attempt names no stream")
	case len(path)+len(offset) > maxAckBytes:
		return errors.New("the stream or the offset of an ack or attempt is too long")
	case len(d.report.Acks)+len(d.report.Attempts) > maxAcks:
		return fmt.Errorf("%w: at most %d acks and attempts", errTooMany, maxAcks)
	}
	return nil
}

func (d *reportDecoder) expect(want json.Delim) error {
	token, err := d.json.Token()
	if err == nil && token != want {
		err = fmt.Errorf("%v is missing", want)
	}
	return err
}
