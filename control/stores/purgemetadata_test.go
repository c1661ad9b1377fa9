package stores

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"ursula/control/stores/moving"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

func TestAPurgeSparesTheOriginalOfTruncatedMetadata(t *testing.T) {
	ctx, former, current := t.Context(), openDirectory(t), openDirectory(t)
	id, part := manifest.BackupID{Name: "b", Request: "r"}, &manifest.BackupPart{To: 1, Root: manifest.Root{Metadata: 1}}
	key := part.Root.Keys()[0]
	if err := errors.Join(
		manifest.WriteBackup(ctx, former, id, part), former.Put(ctx, key, []byte("metadata")),
		manifest.WriteBackup(ctx, current, id, part), current.Put(ctx, key, []byte("m")),
	); err != nil {
		t.Fatal(err)
	}
	m := New(Options{Log: slog.New(slog.DiscardHandler)})
	m.claim = newClaimedStore(current)
	err := checkBackups(ctx, former, current, current)
	if err == nil {
		purge := moving.Purge{Options: m.moveOptions(objstore.Location{}, former, current), Last: manifest.IdentityKey, Slice: time.Minute}
		_, _, err = purge.Run(ctx, noGroups{})
	}
	if _, original := former.Stat(ctx, key); !errors.Is(err, moving.ErrNeeded) || original != nil {
		t.Errorf("the purge returned %v; the only whole copy: %v", err, original)
	}
}

func (noGroups) Verify(key string, content []byte) error {
	id, _ := coldobject.ParseKey(key)
	return coldobject.Verify(context.Background(), id, content)
}
