package moving_test

import (
	"errors"
	"strings"
	"testing"

	"ursula/control/stores/moving"
	"ursula/core/storage/vfs/faultfs"
)

// An object that is deleted at any step of the move stays in the former store, and does not
// appear in the current one.
func TestMoveLeavesTheFormerStoreUnchanged(t *testing.T) {
	for step, more := 1, true; more; step++ {
		o := options(t, faultfs.New())
		former := o.Former
		put(t, former, append(objects, "g1/root.json", "identity.json")...)
		before := keys(t, former)
		var b *moving.Store
		calls := 0
		b = moving.New(hook(o, func() {
			calls++
			if calls == step {
				if err := b.Delete(t.Context(), objects[1]); err != nil {
					t.Fatal(err)
				}
			}
		}))
		over := b.Run(t.Context(), state{})
		if got := keys(t, former); got != before || !over {
			t.Errorf("deleted at step %d: the former store has %s; over: %v", step, got, over)
		}
		more = calls >= step
		if more && keys(t, o.Current) != "g1/a.cold g2/a.cold" {
			t.Errorf("deleted at step %d: the present store has %s", step, keys(t, o.Current))
		}
	}
}

// purged have the form of real keys, because a purge refuses others.
var purged = []string{"g00001/000000000000000a.cold", "g00001/000000000000000b.cold", "g00001/000000000000000c.cold"}

func purgeOf(t *testing.T, disk *faultfs.FS) moving.Purge {
	p := moving.Purge{Options: options(t, disk), Last: "identity.json"}
	put(t, p.Former, append(purged, "backups/b/r/g00001.json", "g00001/root.json", "identity.json", "notes.txt")...)
	put(t, p.Current, append(purged, "backups/b/r/g00001.json")...)
	return p
}

func TestPurgeDeletesInOrderAndResumes(t *testing.T) {
	p := purgeOf(t, faultfs.New())
	for _, want := range []struct {
		deleted, left int
		keys          string
	}{
		{1, 5, strings.Join(purged, " ") + " g00001/root.json identity.json notes.txt"},
		{1, 4, strings.Join(purged, " ") + " identity.json notes.txt"},
		{3, 1, "identity.json notes.txt"},
		{1, 0, "notes.txt"},
		{0, 0, "notes.txt"},
	} {
		deleted, left, err := p.Run(t.Context(), state{purged})
		if got := keys(t, p.Former); err != nil || deleted != want.deleted || left != want.left || got != want.keys {
			t.Fatalf("deleted %d, left %d (%s), %v; want %+v", deleted, left, got, err, want)
		}
	}
	if err := missing(p.Current, purged...); err != nil {
		t.Error(err)
	}
}

func TestPurgeRefusesAStoreThatIsNeeded(t *testing.T) {
	for cause, arrange := range map[string]func(*moving.Purge, *faultfs.FS){
		"a member uses it": func(p *moving.Purge, _ *faultfs.FS) { p.Needed = func() bool { return true } },
		"another name":     func(p *moving.Purge, disk *faultfs.FS) { p.Current = open(t, disk, "old") },
		"lacks 1 objects":  func(p *moving.Purge, _ *faultfs.FS) { _ = p.Current.Delete(t.Context(), purged[2]) },
		"has only 1 of":    func(p *moving.Purge, _ *faultfs.FS) { _ = p.Current.Put(t.Context(), purged[2], []byte("g")) },
		"--with-backups":   func(p *moving.Purge, _ *faultfs.FS) { put(t, p.Former, "backups/c/r/g00001.json") },
	} {
		disk := faultfs.New()
		p := purgeOf(t, disk)
		arrange(&p, disk)
		before := keys(t, p.Former)
		_, _, err := p.Run(t.Context(), state{purged})
		if got := keys(t, p.Former); !errors.Is(err, moving.ErrNeeded) || !strings.Contains(err.Error(), cause) || got != before {
			t.Errorf("%s: %v; the store has %s", cause, err, got)
		}
		p.WithBackups = true
		if _, _, err := p.Run(t.Context(), state{purged}); (err == nil) != (cause == "--with-backups") {
			t.Errorf("%s, with backups: %v", cause, err)
		}
	}
}

func TestPurgeVerifiesContents(t *testing.T) {
	p := purgeOf(t, faultfs.New())
	p.Verified = new(moving.Verified)
	original, err := p.Former.Stat(t.Context(), purged[2])
	if err := errors.Join(err, p.Current.Put(t.Context(), purged[2], make([]byte, original.Size))); err != nil {
		t.Fatal(err)
	}
	before := keys(t, p.Former)
	for range purged { // each call checks one copy
		_, _, err = p.Run(t.Context(), state{purged})
	}
	if got := keys(t, p.Former); !errors.Is(err, moving.ErrNeeded) || !strings.Contains(err.Error(), "cold repair") || got != before {
		t.Errorf("%v; the store has %s", err, got)
	}
	// A repair leaves a damaged object alone if nothing needs it.
	if _, _, err := p.Run(t.Context(), state{}); err == nil || !strings.Contains(err.Error(), "ursula ctl scrub") {
		t.Errorf("with a damaged copy that no group here needs: %v", err)
	}
	p.AcceptLoss = true
	if deleted, _, err := p.Run(t.Context(), state{purged}); deleted == 0 || err != nil {
		t.Errorf("with consent: deleted %d, %v", deleted, err)
	}
}
