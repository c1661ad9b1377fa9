package clients

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

const _ = testtier.SlowPackage

const tail42 = "0000000000000042_0000000000000010"

func replyOf(status int, fields ...string) wire.Reply {
	header := http.Header{"Stream-Next-Offset": {tail42}}
	for i := 0; i < len(fields); i += 2 {
		header.Set(fields[i], fields[i+1])
	}
	return wire.Reply{Status: status, Header: header}
}

// TestAnswersBecomeOutcomes has a row for each way in which an answer can be read.
func TestAnswersBecomeOutcomes(t *testing.T) {
	plain := linear.Op{Kind: linear.Append}
	produced := linear.Op{Kind: linear.Append, Producer: 1}
	for _, row := range []struct {
		op    linear.Op
		reply wire.Reply
		want  linear.Outcome
	}{
		{linear.Op{Kind: linear.Create}, replyOf(201), linear.OK},
		{linear.Op{Kind: linear.Create}, replyOf(200), linear.Repeated},
		{linear.Op{Kind: linear.Create}, replyOf(409), linear.Exists},
		{linear.Op{Kind: linear.Create}, replyOf(503), linear.Unknown},
		{plain, replyOf(204), linear.OK},
		{plain, replyOf(404), linear.Absent},
		{plain, replyOf(410), linear.Absent},
		{plain, replyOf(409, "Stream-Closed", "true"), linear.Closed},
		{plain, replyOf(429), linear.Refused},
		{plain, replyOf(500), linear.Unknown},
		{linear.Op{Kind: linear.Append, Conditional: true}, replyOf(412), linear.Unmet},
		{produced, replyOf(200), linear.OK},
		{produced, replyOf(204), linear.Repeated},
		{produced, replyOf(409, "Producer-Expected-Seq", "3"), linear.Gap},
		{linear.Op{Kind: linear.Close}, replyOf(204), linear.OK},
		{linear.Op{Kind: linear.Delete}, wire.Reply{Status: 204}, linear.OK},
		{linear.Op{Kind: linear.Create, Stream: "/b"}, wire.Reply{Status: 201}, linear.OK},
		{linear.Op{Kind: linear.Create, Stream: "/b"}, replyOf(409), linear.Exists},
		{linear.Op{Kind: linear.Create, Stream: "/b/s"}, replyOf(404), linear.Absent},
		{linear.Op{Kind: linear.Delete, Stream: "/b"}, replyOf(409), linear.NotEmpty},
		{linear.Op{Kind: linear.Head, Stream: "/b"}, wire.Reply{Status: 200}, linear.OK},
		{linear.Op{Kind: linear.Head}, replyOf(200), linear.OK},
		{linear.Op{Kind: linear.Head}, replyOf(200, "Age", "0"), linear.OK},
		{linear.Op{Kind: linear.Head}, replyOf(200, "Age", "3"), linear.Unknown},
	} {
		o := row.op
		if violation := classify(&o, row.reply, nil); o.Outcome != row.want || violation != "" {
			t.Errorf("%s answered %d is %q (%s), want %q", o.Kind, row.reply.Status, o.Outcome, violation, row.want)
		}
		if o.Outcome == linear.OK && o.Kind != linear.Delete && !o.OnBucket() && (o.Tail != 42 || o.Incarnation != 10) {
			t.Errorf("%s answered %d: tail %d in incarnation %d, want 42 in 10", o.Kind, row.reply.Status, o.Tail, o.Incarnation)
		}
	}
}

// TestATransactionHasOneAnswer wants the appends of a transaction to be answered alike.
func TestATransactionHasOneAnswer(t *testing.T) {
	const one = `{"status":200,"stream_next_offset":"0000000000000042_0000000000000010"}`
	for body, surprising := range map[string]bool{
		"[" + one + "," + strings.Replace(one, "10", "20", 1) + "]":   false, // another stream
		"[" + one + "," + strings.Replace(one, "42", "43", 1) + "]":   true,
		"[" + one + "," + strings.Replace(one, "200", "204", 1) + "]": true,
		"[]": true,
	} {
		o := linear.Op{Kind: linear.Append, Producer: 1}
		violation := classify(&o, asAppendReply(wire.Reply{Status: 200, Header: http.Header{}, Body: []byte(body)}), nil)
		if good := o.Outcome == linear.OK && o.Tail == 42; good == surprising || good != (violation == "") {
			t.Errorf("%s is %v, %q", body, &o, violation)
		}
	}
}

// TestUnheardOfAnswersAreSurprises wants a status that no rule allows, and an offset
// that is none, to be told.
func TestUnheardOfAnswersAreSurprises(t *testing.T) {
	for _, reply := range []wire.Reply{replyOf(403), replyOf(412), replyOf(307), replyOf(204, "Stream-Next-Offset", "soon")} {
		o := linear.Op{Kind: linear.Append}
		if violation := classify(&o, reply, nil); violation == "" {
			t.Errorf("an append answered %v, offset %q: %s, and no surprise", reply, reply.Next(), o.Outcome)
		}
	}
}

// TestOnlyUnsentRequestsAreRefused separates what certainly did not arrive.
func TestOnlyUnsentRequestsAreRefused(t *testing.T) {
	for _, row := range []struct {
		err  error
		want linear.Outcome
	}{
		{fmt.Errorf("%w: connection refused", wire.ErrNotSent), linear.Refused},
		{&net.OpError{Op: "dial", Err: errors.New("connection refused")}, linear.Unknown},
		{&net.OpError{Op: "read", Err: errors.New("connection reset")}, linear.Unknown},
		{context.DeadlineExceeded, linear.Unknown},
		{io.ErrUnexpectedEOF, linear.Unknown},
	} {
		o := linear.Op{Kind: linear.Append}
		if classify(&o, wire.Reply{}, row.err); o.Outcome != row.want {
			t.Errorf("%v is %q, want %q", row.err, o.Outcome, row.want)
		}
	}
}
