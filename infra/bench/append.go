package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"
)

// octets is the media type of streams whose content does not matter.
const octets = "application/octet-stream"

// Append writes to many streams: each stream has one writer, which
// sends its next append when the last one is answered, and with a Rate not before it is due.
type Append struct {
	Streams     int
	Payload     int           // bytes of one append
	ContentType string        // the streams' media type; "" for application/octet-stream
	Producer    bool          // send the headers of an idempotent producer
	Connections int           // 0: one per stream; with fewer, each serves its streams in turn
	Pause       time.Duration // the mean of a writer's pauses between two appends
	Rate        int           // appends per second of all writers, an open loop; 0: a closed loop
}

// Name implements Workload.
func (a Append) Name() string { return "append" }

// Parameters implements Workload.
func (a Append) Parameters() []Parameter {
	return []Parameter{
		{"streams", strconv.Itoa(a.Streams)},
		{"payload", strconv.Itoa(a.Payload)},
		{"content-type", a.contentType()},
		{"producer", strconv.FormatBool(a.Producer)},
		{"connections", strconv.Itoa(connections(a.Connections, a.Streams))},
		{"pause", a.Pause.String()},
		{"rate", strconv.Itoa(a.Rate)},
	}
}

func (a Append) contentType() string { return cmp.Or(a.ContentType, octets) }

// connections returns the number of connections: one per stream, or wanted if that is positive and
// smaller.
func connections(wanted, streams int) int {
	if wanted <= 0 {
		return streams
	}
	return min(wanted, streams)
}

// Run implements Workload.
func (a Append) Run(ctx context.Context, t Target, opts Options) (r Result, err error) {
	err = a.withStreams(ctx, t, runName(), func(load *loop, work [][]*call) (err error) {
		r, err = runLoop(ctx, a, t, opts, load, work)
		return err
	})
	return r, err
}

// withStreams creates the streams of a run, calls use with a load that has not started, and deletes
// them.
func (a Append) withStreams(ctx context.Context, t Target, run string, use func(*loop, [][]*call) error) error {
	if a.Rate < 0 || a.Rate > 0 && a.Pause > 0 {
		return errors.New("--rate cannot be negative, or combined with --pause")
	}
	bodies, err := newPayloads(a.contentType(), a.Payload)
	if err != nil {
		return err
	}
	if t.nodes[0].nats {
		return a.withJetStreams(ctx, t, run, bodies, use)
	}
	if err := createStreams(ctx, t, run, a.Streams, a.contentType(), nil); err != nil {
		return fmt.Errorf("create %d streams on %s: %w", a.Streams, t.Name, err)
	}
	defer deleteStreams(ctx, t, run, a.Streams)
	return use(&loop{send: (*conn).exchange, pause: a.Pause, rate: a.Rate}, a.work(t, run, bodies))
}

// work builds the appends that each connection makes.
func (a Append) work(t Target, run string, bodies *payloads) [][]*call {
	blank, fields := make([]byte, a.Payload), []field{contentType(a.contentType())}
	if a.Producer {
		fields = append(producerFields("bench"), fields...)
	}
	return distribute(connections(a.Connections, a.Streams), a.Streams, func(s int) *call {
		c := newCall(t, "POST", t.streamPath(run, s), blank, fields...)
		c.payloads = bodies
		if a.Producer {
			return c.numbered()
		}
		return c
	})
}
