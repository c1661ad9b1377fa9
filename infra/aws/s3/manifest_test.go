package s3_test

import (
	"errors"
	"testing"

	"ursula/core/cold/manifest"
	"ursula/core/cold/manifest/manifesttest"
	"ursula/infra/aws/s3/s3test"
	"ursula/integration/lib/s3server"
)

// TestManifest goes the way of the manifest's conditional writes on a real server, which
// answers them in its own words.
func TestManifest(t *testing.T) {
	b := s3test.Open(t, s3test.Options(t, s3server.Start(t)))
	id := manifest.StoreIdentity{Store: "S", Epoch: 1, Groups: 6, Slots: 65538}
	for range 2 {
		if err := manifest.Claim(t.Context(), b, id); err != nil {
			t.Fatal(err)
		}
	}
	old, next := manifest.NewWriter(b, id, 3), manifest.NewWriter(b, id, 3)
	for i, w := range []*manifest.Writer{old, next} {
		if _, err := w.Claim(t.Context(), uint64(i+1)); err != nil {
			t.Fatal(err)
		}
		if err := w.Write(t.Context(), manifest.Root{Applied: uint64(i)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := old.Write(t.Context(), manifest.Root{Applied: 9}); !errors.Is(err, manifest.ErrFenced) {
		t.Errorf("Write of the earlier leader = %v", err)
	}
	if id, err := manifesttest.TakeOver(t.Context(), b); err != nil || id.Epoch != 2 {
		t.Errorf("TakeOver = %+v, %v", id, err)
	}
}
