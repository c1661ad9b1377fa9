package group

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/stream"
	"ursula/core/stream/slot"
)

func TestACensusPausesBetweenBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const streams = 20_000
		r := NewReplica(0, slot.First(1, 0), noObserver{})
		r.Maintain(func(m *stream.Machine) {
			for i := range streams {
				m.Apply(&stream.Command{Op: stream.OpCreate, Name: stream.Name(fmt.Sprint("v1/", i)), Expiry: stream.Forever()}, nil)
			}
		})
		began := time.Now()
		if c, err := r.Census(t.Context()); err != nil || c.Streams.Total != streams || time.Since(began) != censusPause {
			t.Errorf("%+v after %v: %v", c, time.Since(began), err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := r.Census(ctx); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	})
}
