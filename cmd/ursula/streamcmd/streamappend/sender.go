package streamappend

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"ursula/core/client"
	"ursula/core/stream"
	"ursula/core/stream/message"
)

// sender appends items in batches, each exactly once and in order.
//
// A producer that the user has named is resumable: item n of the input has sequence number n, and a
// batch takes the range of its items. The server accepts a batch only if it starts at the next
// number, so it does not matter where the batches of an earlier or concurrent run ended, or whether
// one is still in flight. Release 0.2 numbered lines in the same way.
//
// Any other producer has a random id and one sequence number for each batch, which every server
// supports.
type sender struct {
	stream      *client.Stream
	contentType string
	json        bool
	producer    string
	epoch       uint64
	resumable   bool
	warn        func(format string, args ...any)

	seq     uint64 // next sequence number
	stored  uint64 // resumable: sequence numbers that the server is known to have
	limit   int    // bytes of a request with several items
	singles int    // items to send one by one, because the server refused their range
	inDoubt bool   // an attempt at seq with another body may have been stored

	appended, skipped uint64 // items
	tail              client.Offset
}

func newSender(s *client.Stream, contentType, producer string, epoch uint64, warn func(string, ...any)) *sender {
	resumable := producer != ""
	if !resumable {
		producer = "ursula-" + rand.Text()
	}
	return &sender{
		stream:      s,
		contentType: contentType,
		json:        client.IsJSON(contentType),
		producer:    producer,
		epoch:       epoch,
		resumable:   resumable,
		warn:        warn,
		limit:       batchBytes,
	}
}

// run appends all items of source, and reports those that it skipped.
func (s *sender) run(ctx context.Context, source items) error {
	defer s.reportSkipped()
	var last item
	for batch, err := range batches(ctx, source) {
		if len(batch) > 0 {
			last = batch[len(batch)-1]
		}
		for err == nil && len(batch) > 0 {
			batch, err = s.step(ctx, batch)
		}
		if err != nil && s.appended > 0 {
			return fmt.Errorf("stopped after appending %s: %w", s.count(s.appended), err)
		}
		if err != nil {
			return err
		}
	}
	if s.seq < s.stored {
		return s.checkShorter(ctx, last)
	}
	return nil
}

// checkShorter handles an input that ends before that of an earlier run. The server knows only
// where that run ended, so the last item is looked for in the whole stream.
func (s *sender) checkShorter(ctx context.Context, last item) error {
	s.warn("the input is shorter than that of the earlier run, which had %s", s.count(s.stored))
	return s.compare(last, "is not in the stream", func(data []byte) (bool, bool) {
		return contains(ctx, s.stream, s.tail, data, s.json)
	})
}

// step skips or sends the first items of batch, and returns those that remain.
func (s *sender) step(ctx context.Context, batch []item) ([]item, error) {
	if s.seq+1 < s.stored {
		n := min(uint64(len(batch)), s.stored-1-s.seq)
		s.seq, s.skipped = s.seq+n, s.skipped+n
		return batch[n:], nil
	}
	if s.seq < s.stored {
		s.singles = 1 // the answer to this duplicate tells where the stored item ends
	}
	open, size, n := s.body(batch)
	q := client.Sequence{Producer: s.producer, Epoch: s.epoch, First: s.seq, Last: s.seq}
	if s.resumable {
		q.Last += uint64(n - 1)
	}
	receipt, err := s.stream.AppendOnceFrom(ctx, q, s.contentType, open)
	if err != nil {
		s.inDoubt = s.inDoubt || receipt.Retried
		return s.adapt(batch, n, size, err)
	}
	s.tail = receipt.Next
	// A duplicate is taken for our own lost attempt only if no earlier run can explain it.
	own := receipt.Retried && receipt.Highest == q.Last && s.appended > 0 && s.seq >= s.stored
	switch {
	case receipt.Duplicate && s.resumable && !own:
		s.skipTo(receipt.Highest + 1)
		if s.seq < receipt.Highest {
			return batch, nil
		}
		return batch[1:], s.skipLast(ctx, batch[0])
	case receipt.Duplicate && s.resumable && !s.json:
		// A concurrent run may have ended inside the last line.
		if _, err := s.completeLine(ctx, batch[n-1]); err != nil && !errors.Is(err, errUnread) {
			return nil, err
		}
	case receipt.Duplicate && !s.resumable && s.inDoubt:
		return nil, errors.New("the connection broke, and it is unknown how much of the last batch was stored")
	}
	s.seq, s.appended, s.singles, s.inDoubt = q.Last+1, s.appended+uint64(n), max(s.singles-1, 0), false
	return batch[n:], nil
}

// body returns the body for the first n items of batch, at least one. A long line goes alone.
func (s *sender) body(batch []item) (open func() io.Reader, size, n int) {
	if long := batch[0].long; long != nil {
		open = func() io.Reader { return io.MultiReader(strings.NewReader("["), long.open(), strings.NewReader("]")) }
		return open, int(long.size), 1
	}
	if i := slices.IndexFunc(batch, func(it item) bool { return it.long != nil }); i >= 0 {
		batch = batch[:i]
	}
	encoded, n := s.encode(batch)
	return func() io.Reader { return bytes.NewReader(encoded) }, len(encoded), n
}

// encode is body for items in memory.
func (s *sender) encode(batch []item) (body []byte, n int) {
	if s.json {
		// The server removes one level, so a message that is an array stays whole.
		body = append(body, '[')
	}
	for ; n < len(batch) && (n == 0 || s.singles == 0 && len(body)+len(batch[n].data) < s.limit); n++ {
		body = append(body, batch[n].data...)
		if s.json {
			body = append(body, ',')
		}
	}
	if s.json {
		body[len(body)-1] = ']'
	}
	return body, n
}

// adapt prepares another attempt after the first n items of batch were refused in a body of the
// given size. It returns the error if no attempt can succeed.
func (s *sender) adapt(batch []item, n, size int, err error) ([]item, error) {
	refused, ok := errors.AsType[*client.Error](err)
	if !ok {
		return nil, s.withOutcome(n, err)
	}
	expected, _ := strconv.ParseUint(refused.Expected, 10, 64) // 0 unless there is a gap
	tooLarge, invalid := refused.Status == http.StatusRequestEntityTooLarge, refused.Status == http.StatusBadRequest
	s.inDoubt = s.inDoubt || invalid && refused.Code == "" // a proxy may have forwarded the request
	switch first := batch[0]; {
	case s.resumable && expected > s.seq:
		s.skipTo(expected)
	case s.resumable && invalid && n > 1: // the server may not support ranges
		s.singles = n
	case (tooLarge || invalid) && n > 1: // find the server's limit, or the invalid item
		s.limit = size / 2
	case tooLarge && !s.resumable && !s.json && size > 1 && s.limit > 0:
		s.limit = min(s.limit, size/2)
		return append(first.pieces(s.limit), batch[1:]...), nil
	case first.line > 0:
		return nil, fmt.Errorf("line %d: %w", first.line, s.withOutcome(n, err))
	default:
		return nil, s.withOutcome(n, err)
	}
	return batch, nil
}

// withOutcome adds to the error that ends a batch of n items whether the batch may be stored.
func (s *sender) withOutcome(n int, err error) error {
	if refused, ok := errors.AsType[*client.Error](err); ok && refused.Status < 500 && !s.inDoubt {
		return err
	}
	return fmt.Errorf("%w; the last %s may have been stored", err, s.count(uint64(n)))
}

// skipTo notes that the server has all sequence numbers below stored. It says so at once, because
// the input may never end.
func (s *sender) skipTo(stored uint64) {
	if s.stored == 0 {
		s.warn("producer %q has already appended %s in epoch %d; skipping that many. %s",
			s.producer, s.count(stored), s.epoch, s.forNewInput())
	}
	s.stored, s.singles = stored, 0
}

// skipLast skips the last item that the server has, after comparing it with the stream. That finds
// most reuses of a producer for other input. It completes a line that an earlier run got only in
// part.
func (s *sender) skipLast(ctx context.Context, last item) error {
	s.seq++
	if s.json {
		s.skipped++
		return s.compare(last, differs, func(data []byte) (bool, bool) {
			return endsWith(ctx, s.stream, s.tail, data)
		})
	}
	appended, err := s.completeLine(ctx, last)
	if appended {
		s.appended++
	} else {
		s.skipped++
	}
	if errors.Is(err, errUnread) {
		s.warn(notCompared)
		return nil
	}
	return err
}

// completeLine appends what the stream lacks of the producer's last line, and reports whether there
// was any.
func (s *sender) completeLine(ctx context.Context, last item) (appended bool, err error) {
	tail, appended, err := lastLine{s.stream, s.contentType, last.data}.complete(ctx, s.tail)
	switch {
	case errors.Is(err, errOtherLine):
		return false, s.otherInput(last, differs)
	case err != nil:
		return false, fmt.Errorf("continue line %d: %w", last.line, err)
	}
	s.tail = tail
	return appended, nil
}

const (
	differs     = "differs from the last stored line"
	notCompared = "the skipped lines could not be compared with the stream"
)

// compare fails if matches shows that the stream does not have a skipped item, and warns if it
// cannot tell.
func (s *sender) compare(last item, mismatch string, matches func(data []byte) (same, known bool)) error {
	if last.long != nil {
		s.warn(notCompared)
		return nil
	}
	same, known := matches(last.data)
	if known && !same && s.json && last.data[0] == '[' {
		// Release 0.2 appended the elements of such a line.
		same, known = matches(last.data[1 : len(last.data)-1])
	}
	if known && !same {
		return s.otherInput(last, mismatch)
	}
	if !known {
		s.warn(notCompared)
	}
	return nil
}

func (s *sender) otherInput(last item, mismatch string) error {
	return fmt.Errorf("line %d %s, so this is not the input that producer %q appended earlier. %s",
		last.line, mismatch, s.producer, s.forNewInput())
}

func (s *sender) forNewInput() string {
	return fmt.Sprintf("For new input, use --epoch %d or another --producer", s.epoch+1)
}

func (s *sender) reportSkipped() {
	if s.skipped > 0 {
		s.warn("skipped %s, appended %d", s.count(s.skipped), s.appended)
	}
}

// count formats a number of items.
func (s *sender) count(n uint64) string {
	noun := "line"
	if s.json && !s.resumable {
		noun = "message"
	}
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// endsWith reports whether the data before an offset is the given JSON message. It relies on the
// positions in Ursula's offsets, so known is false for other servers. It is also false if the data
// cannot be read, for example because it has been trimmed.
func endsWith(ctx context.Context, s *client.Stream, end client.Offset, data []byte) (same, known bool) {
	to, err := stream.ParseOffset(string(end))
	if err == nil {
		data, err = stored(bytes.Join([][]byte{{'['}, data, {']'}}, nil))
	}
	if err != nil || to.Position == 0 {
		return false, false
	}
	from, err := rewind(ctx, s, to, len(data))
	if err != nil {
		return false, false
	}
	page, err := s.Page(ctx, client.Offset(from.String()), min(int64(to.Position), int64(len(data))))
	if refused, ok := errors.AsType[*client.Error](err); ok && refused.Code == "invalid-offset" {
		return false, true // no message starts there
	}
	if err == nil {
		page.Data, err = stored(page.Data)
	}
	if page.Offsets {
		page.Data, data = withoutOffsets(page.Data), withoutOffsets(data)
	}
	return bytes.Equal(page.Data, data), err == nil && page.Next == end && page.Snapshot == ""
}

// maxSearched limits the bytes that contains reads.
const maxSearched = 64 << 20

// contains reports whether the stream of an offset has the given line or JSON message anywhere. As
// for endsWith, known is false for other servers and for a stream whose start has been trimmed.
func contains(ctx context.Context, s *client.Stream, offset client.Offset, data []byte, isJSON bool) (found, known bool) {
	from, err := stream.ParseOffset(string(offset))
	var window []byte
	if err == nil && isJSON {
		data, err = stored(bytes.Join([][]byte{{'['}, data, {']'}}, nil))
		window = []byte{'\n'}
	}
	if err != nil {
		return false, false
	}
	from.Position = 0
	searched := 0
	for page, err := range s.Pages(ctx, client.Offset(from.String())) {
		if err == nil && isJSON {
			page.Data, err = stored(page.Data)
		}
		if err != nil || page.Snapshot != "" {
			return false, false
		}
		sought := data
		if page.Offsets {
			page.Data, sought = withoutOffsets(page.Data), withoutOffsets(data)
		}
		if isJSON { // so that only a whole message matches
			sought = append([]byte{'\n'}, sought...)
		}
		window = append(window[max(0, len(window)-len(sought)):], page.Data...)
		if bytes.Contains(window, sought) {
			return true, true
		}
		searched += len(page.Data)
		if searched > maxSearched {
			return false, false
		}
	}
	return false, true
}

// stored returns the form in which Ursula stores the messages of an array, apart from marks. The
// last message of an append has none.
func stored(array []byte) ([]byte, error) { return stream.FrameJSON(nil, array, true) }

// withoutOffsets removes headers.offset from stored State messages.
func withoutOffsets(messages []byte) (rest []byte) {
	for len(messages) > 0 {
		var m []byte
		m, messages = stream.CutMessage(messages)
		rest, _ = message.AppendWithoutOffset(rest, m)
		rest = append(rest, ",\n"...)
	}
	return rest
}
