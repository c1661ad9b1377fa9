package manifest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"

	"ursula/core/base/formats"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

func TestWhichErrorsProveALoss(t *testing.T) {
	corrupt := &coldobject.CorruptionError{Err: coldobject.ErrChecksum}
	outage := objstore.Unavailable(io.ErrUnexpectedEOF)
	archived := errors.Join(objstore.ErrArchived, outage)
	denied := errors.Join(objstore.ErrRefused, outage)
	for name, test := range map[string]struct {
		err  error
		lost bool
	}{
		"a missing object":             {objstore.ErrNotFound, true},
		"a wrong checksum":             {corrupt, true},
		"an object without the range":  {coldobject.ErrNoRange, true},
		"a damaged document or table":  {manifest.ErrDamaged, true},
		"a document above its limit":   {objstore.ErrTooLarge, true},
		"an outage":                    {outage, false},
		"an archived object":           {archived, false},
		"a denial":                     {denied, false},
		"a peer that does not answer":  {errors.Join(objstore.ErrNoCopyInReach, outage), false},
		"a newer format":               {formats.ErrNewer, false},
		"a timeout":                    {context.DeadlineExceeded, false},
		"an object that is not cached": {objstore.ErrNotCached, false},
		"a failure caused by absence":  {objstore.Unavailable(objstore.ErrNotFound), false},
		"a failure caused by damage":   {objstore.Unavailable(corrupt), false},
		"missing here, archived there": {errors.Join(objstore.ErrNotFound, archived), false},
		"damaged here, denied there":   {errors.Join(corrupt, denied), false},
		"damaged, and then an outage":  {errors.Join(manifest.ErrDamaged, outage), false},
	} {
		if got := manifest.IsLost(fmt.Errorf("read: %w", test.err)); got != test.lost {
			t.Errorf("%s: IsLost = %v, want %v", name, got, test.lost)
		}
	}
	if manifest.IsLost(nil) {
		t.Error("a successful read proves a loss")
	}
}
