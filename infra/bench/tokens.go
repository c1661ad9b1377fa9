package bench

import (
	"cmp"
	"context"
	"strconv"
)

// Tokens streams the answers of a model. Each stream has one idempotent producer and one live
// reader, which checks that every token arrives once and in order. The loop is open: a writer sends
// when a token is due, also before its last one is acknowledged, and latencies count from that
// time.
//
// It needs Linux 5.11 and servers without TLS, and must end before they rotate SSE responses. Its
// streams stay.
type Tokens struct {
	TokenShape
	Rate int // appends per second of all writers
	// ClusterPorts are the ports on this machine at which the servers accept each other. With them,
	// the traffic between the servers is measured.
	ClusterPorts []int
}

// TokenShape describes the appends to one stream.
type TokenShape struct {
	Size  int // bytes of a token, which is a message of JSON
	Batch int // tokens in one append; 0 for one
	Pace  int // appends per second; 0 for 40
	// Chat gives the appends the names, chunks and headers of the SDK's chatHandler. See ChatShape.
	Chat bool
}

func (s TokenShape) batch() int { return cmp.Or(s.Batch, 1) }
func (s TokenShape) pace() int  { return cmp.Or(s.Pace, 40) }

// streams returns how many streams make a rate.
func (s TokenShape) streams(rate int) int { return max(1, (rate+s.pace()/2)/s.pace()) }

func (s TokenShape) parameters() []Parameter {
	return []Parameter{{"size", strconv.Itoa(s.Size)}, {"batch", strconv.Itoa(s.batch())}, {"pace", strconv.Itoa(s.pace())}}
}

// Figures of Tokens, for each append.
const (
	BytesBetween   = "bytes between servers" // IP and TCP headers are included
	PacketsBetween = "packets between servers"
)

// Name implements Workload.
func (w Tokens) Name() string { return "tokens" }

// Parameters implements Workload.
func (w Tokens) Parameters() []Parameter {
	return append(w.parameters(), Parameter{"rate", strconv.Itoa(w.Rate)})
}

// Run implements Workload. A token that is refused, lost or out of place ends the run with an
// error.
func (w Tokens) Run(ctx context.Context, t Target, opts Options) (Result, error) {
	l, err := newTokenLoop(ctx, t, w.TokenShape)
	if err != nil {
		return Result{}, err
	}
	defer l.close(ctx)
	return l.run(ctx, w, opts, 0)
}
