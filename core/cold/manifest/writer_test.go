package manifest_test

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

func TestLaterLeaderFences(t *testing.T) {
	b := openStore(t)
	old, next := manifest.NewWriter(b, store, 3), manifest.NewWriter(b, store, 3)
	if err := old.Write(t.Context(), manifest.Root{Applied: 1}); err == nil {
		t.Fatal("a root was written before the claim")
	}
	if r, err := old.Claim(t.Context(), 4); err != nil || r.Applied != 0 || r.Tables != nil {
		t.Fatalf("Claim without a root = %+v, %v", r, err)
	}
	if err := old.Write(t.Context(), manifest.Root{Applied: 7, State: []byte("counters")}); err != nil {
		t.Fatal(err)
	}
	r, err := next.Claim(t.Context(), 5)
	if err != nil || r.Applied != 7 || string(r.State) != "counters" || r.Term != 5 {
		t.Fatalf("Claim = %+v, %v", r, err)
	}
	for range 2 {
		if err := old.Write(t.Context(), manifest.Root{Applied: 8}); !errors.Is(err, manifest.ErrFenced) {
			t.Fatalf("Write of the earlier leader = %v", err)
		}
	}
	if err := next.Write(t.Context(), manifest.Root{Applied: 6}); !errors.Is(err, manifest.ErrBehind) {
		t.Fatalf("Write of an earlier state = %v", err)
	}
	if err := next.Write(t.Context(), manifest.Root{Applied: 8}); err != nil {
		t.Fatal(err)
	}
	if r, err := manifest.ReadRoot(t.Context(), b, 3); err != nil || r.Term != 5 || r.Applied != 8 {
		t.Fatalf("root is %+v, %v", r, err)
	}
}

// mute is an object store that replaces objects and loses the answer.
type mute struct {
	objstore.Conditional
	replaced int
}

func (m *mute) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	m.replaced++
	_, err := m.Conditional.Replace(ctx, key, old, parts...)
	return "", errors.Join(objstore.ErrUnavailable, err)
}

func TestLostAnswerIsReadBack(t *testing.T) {
	b := &mute{Conditional: openStore(t)}
	w := manifest.NewWriter(b, store, 3)
	if _, err := w.Claim(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	for applied := range uint64(3) {
		if err := w.Write(t.Context(), manifest.Root{Applied: applied}); err != nil {
			t.Fatal(err)
		}
	}
	if b.replaced != 3 {
		t.Errorf("3 roots took %d writes", b.replaced)
	}
}

// TestDamagedRoot follows the advice that the error gives.
func TestDamagedRoot(t *testing.T) {
	b := openStore(t)
	w := manifest.NewWriter(b, store, 3)
	if _, err := w.Claim(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	root, _, err := b.Read(t.Context(), "g00003/root.json", manifest.MaxRoot)
	if err != nil {
		t.Fatal(err)
	}
	damaged := bytes.Replace(root, []byte(`"term":1`), []byte(`"term":7`), 1)
	if err := b.Put(t.Context(), "g00003/root.json", damaged); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Claim(t.Context(), 1); !errors.Is(err, manifest.ErrDamaged) || !strings.Contains(err.Error(), "delete") {
		t.Fatalf("Claim of a damaged root = %v", err)
	}
	if err := b.Delete(t.Context(), "g00003/root.json"); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Claim(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
}
