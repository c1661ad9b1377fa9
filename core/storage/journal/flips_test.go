package journal_test

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"ursula/core/base/bitflip"
	"ursula/core/storage/journal"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/storage/vfs/flipfs"
)

// After a crash no seal follows the last frame. It was acknowledged all the same, so a flipped bit
// must not pass for a torn write.
func TestAFlippedBitInTheLastFrameIsNoTornWrite(t *testing.T) {
	disk := faultfs.New()
	j := open(t, disk, 1)
	written, err := j.Writer(0).Append([]journal.Record{record(1, strings.Repeat("acknowledged ", 40))})
	must(t, err)
	last, killed := written[0], disk.KillClone()
	must(t, j.Close())
	name := segments(t, killed)[0]
	// Start at the frame's header.
	for at := int64(last.Offset) - 32; at < int64(last.Offset+last.Length); at += 3 {
		damaged, flips, records := killed.KillClone(), make(flipfs.Flips), 0
		must(t, damaged.FlipBit(name, at, 7))
		o := options(damaged, 1)
		must(t, journal.FindFlips(damaged, o.Dir, flips))
		if want := (flipfs.Flips{name: {bitflip.Bit(7).From(at)}}); !reflect.DeepEqual(flips, want) {
			t.Fatalf("found %v, want %v", flips, want)
		}
		read, err := journal.OpenReadOnly(flips.Correct(damaged), o.Dir, func(journal.Record, journal.Position) ([]journal.Position, error) {
			records++
			return nil, nil
		})
		must(t, errors.Join(err, read.Close()))
		if records != 1 {
			t.Fatalf("a bit at %d: %d records after its correction", at, records)
		}
		if _, err = journal.Open(o, ignore); !errors.As(err, new(*journal.CorruptionError)) {
			t.Fatalf("a bit at %d: %v", at, err)
		}
	}
}
