package store

import (
	"context"
	"testing"

	"ursula/core/stream"
)

// described is a Reader that only describes a stream.
type described struct {
	Reader
	info stream.Info
	err  error
}

func (d *described) Head(context.Context, stream.Name) (stream.Info, error) { return d.info, d.err }

func TestRestartGivesUpOnlyWhenTheStartStays(t *testing.T) {
	const changes = 10
	for name, change := range map[string]func(*stream.Info, uint64){
		"trim":       func(i *stream.Info, n uint64) { i.First = n },
		"fold":       func(i *stream.Info, n uint64) { i.Fold = &stream.Fold{ID: n} },
		"snapshot":   func(i *stream.Info, n uint64) { i.Snapshot = &stream.Published{ID: n} },
		"recreation": func(i *stream.Info, n uint64) { i.ID = n },
	} {
		d, reads := new(described), uint64(0)
		err := Restart(t.Context(), d, "v1/a", func(*stream.Info) bool {
			reads++
			d.info.Tail++
			change(&d.info, min(reads, changes))
			return true
		})
		if err != nil || reads != changes+restartTries {
			t.Errorf("%s: %d reads, %v", name, reads, err)
		}
	}
}

func TestRestartEndsWithItsReadItsContextOrItsStream(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	d := new(described)
	for _, row := range []struct {
		read func() bool
		want error
	}{
		{func() bool { return false }, nil},
		{func() bool { d.err = stream.ErrNotFound; return true }, stream.ErrNotFound},
		{func() bool { cancel(); return true }, context.Canceled},
	} {
		reads := 0
		d.err = nil
		if err := Restart(ctx, d, "v1/a", func(*stream.Info) bool { reads++; return row.read() }); err != row.want || reads != 1 {
			t.Errorf("%d reads, %v, want %v", reads, err, row.want)
		}
	}
}
