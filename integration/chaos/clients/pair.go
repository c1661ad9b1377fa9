package clients

import (
	"context"
	"encoding/json"
	"strings"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// A pair is two streams that only transactions write, always with the same append to both. The
// history treats them as one stream, so package linear detects a transaction that is partial,
// duplicated or lost.

// pairStreams returns the names of a pair's streams, relative to its affinity key.
func pairStreams() []string { return []string{"left", "right"} }

func isPair(stream string) bool { return strings.HasPrefix(stream, "pair/") }

// key is the affinity key of a pair.
func key(pair string) string { return "/" + pair }

// paths returns the paths at which a stream can be read. A pair has two.
func paths(stream string) []string {
	if !isPair(stream) {
		return []string{stream}
	}
	var all []string
	for _, name := range pairStreams() {
		all = append(all, key(stream)+"/"+name)
	}
	return all
}

// mirror converts between the bytes in the history and those stored at path. It inverts the bytes
// of a pair's right stream, so that a mix-up of the two streams is detected.
func mirror(path string, data []byte) []byte {
	if !strings.HasPrefix(path, "/pair/") || !strings.HasSuffix(path, "/right") {
		return data
	}
	inverted := make([]byte, len(data))
	for i, b := range data {
		inverted[i] = ^b
	}
	return inverted
}

// initialize returns a request that creates a stream, both streams of a pair, or a document with an
// empty first snapshot.
func initialize(stream string) request {
	return func(ctx context.Context, node *wire.Client) (reply wire.Reply, err error) {
		if isPair(stream) {
			_, _ = node.Create(ctx, "/pair", nil) // without it, the next request fails
		}
		for _, path := range paths(stream) {
			if reply, err = node.Create(ctx, path, nil); err != nil || !reply.OK() {
				return reply, err
			}
		}
		if isDocument(stream) {
			published, err := node.Create(ctx, snapshotOf(stream)+"?offset="+reply.Next(), nil)
			if err != nil || !published.OK() {
				return published, err
			}
		}
		return reply, err
	}
}

// transact appends to streams of a pair.
func transact(o *linear.Op, streams ...string) request {
	var by *wire.Sequence
	if o.Producer > 0 {
		by = &wire.Sequence{ID: producerID(o.Producer), Seq: o.Seq}
	}
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		reply, err := node.TransactEach(ctx, key(o.Stream), streams, func(name string) []byte {
			return mirror(key(o.Stream)+"/"+name, linear.Payload(o.Token, o.Size))
		}, by)
		if err == nil && reply.OK() {
			reply = asAppendReply(reply)
		}
		return reply, err
	}
}

// partAnswer is the answer to one append of a batch or transaction.
type partAnswer struct {
	Status int
	Next   string `json:"stream_next_offset"`
}

func answersOf(reply wire.Reply) (answers []partAnswer) {
	if json.Unmarshal(reply.Body, &answers) != nil {
		return nil
	}
	return answers
}

// asAppendReply converts a transaction's response to that of a single append. If the results of its
// streams differ, the status is 0, which is reported as a violation.
func asAppendReply(reply wire.Reply) wire.Reply {
	answers, odd := answersOf(reply), wire.Reply{Body: reply.Body}
	if len(answers) == 0 {
		return odd
	}
	first := answers[0]
	for _, answer := range answers {
		if answer.Status != first.Status || position(answer.Next) != position(first.Next) {
			return odd
		}
	}
	reply.Status = first.Status
	reply.Header.Set("Stream-Next-Offset", first.Next)
	return reply
}

// position is the part of an offset that both streams of a pair have in common.
func position(offset string) string {
	digits, _, _ := strings.Cut(offset, "_")
	return digits
}
