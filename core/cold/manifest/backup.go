package manifest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/formats"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// BackupsPrefix is the prefix of the object keys under which the parts of backups are stored.
const BackupsPrefix = "backups/"

// BackupID identifies a backup by its name and by the request that created it. A name can be
// reused, but a request's id is unique. So a delayed write or deletion for an earlier backup cannot
// affect a new backup with the same name.
type BackupID struct {
	Name string `json:"name"`
	// Request is the unique id of the request. It begins with a timestamp, such as
	// 20261222T160512Z.
	Request string `json:"request"`
}

// RequestTime is the layout of the time with which a BackupID.Request begins.
const RequestTime = "20060102T150405Z"

// Time returns when the backup was requested, or the zero time if its request does not say.
func (id BackupID) Time() time.Time {
	t, _ := time.Parse(RequestTime, id.Request[:min(len(id.Request), len(RequestTime))])
	return t
}

// BackupPart is one group's part of a backup: a copy of the group's root.
type BackupPart struct {
	To   uint64 `json:"to"` // upper bound on the numbers of the objects that the part needs
	Root Root   `json:"root"`
	BackupDamage
}

// BackupDamage describes the objects that a backup part needs but that were missing or damaged when
// the part was written.
type BackupDamage struct {
	Missing      int    `json:"missing,omitempty"`       // number of objects
	FirstMissing string `json:"first_missing,omitempty"` // key of one of them
}

// Check returns an error if the name or the request cannot be used in an object key.
func (id BackupID) Check() error {
	for _, s := range []string{id.Name, id.Request} {
		if objstore.CheckKey(s+".json") != nil || strings.Contains(s, "/") || len(s) > 64 {
			return fmt.Errorf("%w, and not %q", ErrBackupName, s)
		}
	}
	return nil
}

func (id BackupID) key(group uint32) string {
	return BackupsPrefix + id.Name + "/" + id.Request + "/" + strings.TrimSuffix(coldobject.Prefix(group), "/") + ".json"
}

// WriteBackup stores a group's part of a backup, overwriting any existing one.
func WriteBackup(ctx context.Context, b objstore.Store, id BackupID, part *BackupPart) error {
	data, err := seal(part)
	if err != nil {
		return err
	}
	return b.Put(ctx, id.key(part.Root.Group), data)
}

// CreateBackup is like WriteBackup, but fails with objstore.ErrConflict if the part exists.
func CreateBackup(ctx context.Context, b objstore.Conditional, id BackupID, part *BackupPart) error {
	data, err := seal(part)
	if err == nil {
		_, err = b.Create(ctx, id.key(part.Root.Group), data)
	}
	return err
}

// AdvanceBackup is like WriteBackup, but fails with objstore.ErrConflict if a later leader has
// already written the group's part. A part's To field is the highest object number that the part
// may need, and object numbers only grow. So if the stored part has a higher To than the given one,
// it is from a later leader.
//
// Replacing that part would be unsafe. The given part has an older root, and objects that only the
// older root needs may already be deleted.
func AdvanceBackup(ctx context.Context, b objstore.Conditional, id BackupID, part *BackupPart) error {
	data, err := seal(part)
	if err != nil {
		return err
	}
	key := id.key(part.Root.Group)
	if _, err = b.Create(ctx, key, data); !errors.Is(err, objstore.ErrConflict) {
		return err
	}
	var earlier BackupPart
	version, err := readDocument(ctx, b, key, maxBackupPart, &earlier)
	if err != nil && !errors.Is(err, ErrDamaged) && !errors.Is(err, formats.ErrNewer) {
		return err
	}
	if err == nil && earlier.To > part.To {
		return fmt.Errorf("%w: a later leader has written %s", objstore.ErrConflict, key)
	}
	_, err = b.Replace(ctx, key, version, data)
	return err
}

// maxBackupPart bounds an encoded part, in bytes.
const maxBackupPart = MaxRoot + 1<<10

// ReadBackup returns a group's part of a backup. The error wraps objstore.ErrNotFound if there is
// none, and ErrDamaged if it fails validation.
func ReadBackup(ctx context.Context, b objstore.Conditional, id BackupID, group uint32) (*BackupPart, error) {
	key := id.key(group)
	part := new(BackupPart)
	if _, err := readDocument(ctx, b, key, maxBackupPart, part); err != nil {
		return nil, err
	}
	if part.Root.Group != group {
		return nil, fmt.Errorf("%w: %s is of group %d", ErrDamaged, key, part.Root.Group)
	}
	return part, nil
}

// DecodeBackup is like ReadBackup, for the content of a part's object.
func DecodeBackup(id BackupID, group uint32, content []byte) (*BackupPart, error) {
	part := new(BackupPart)
	if err := open(id.key(group), content, part); err != nil {
		return nil, err
	}
	if part.Root.Group != group {
		return nil, fmt.Errorf("%w: %s is of group %d", ErrDamaged, id.key(group), part.Root.Group)
	}
	return part, nil
}

// BackupKey returns the object key of a group's part of a backup.
func BackupKey(id BackupID, group uint32) string { return id.key(group) }

// ReadBackupParts returns the existing parts of a backup, sorted by group.
func ReadBackupParts(ctx context.Context, b objstore.Conditional, id BackupID) (parts []*BackupPart, err error) {
	prefix := BackupsPrefix + id.Name + "/" + id.Request + "/"
	var groups []uint32
	for object, err := range b.List(ctx, prefix) {
		if err != nil {
			return nil, err
		}
		name, _ := strings.CutSuffix(strings.TrimPrefix(object.Key, prefix), ".json")
		if group, ok := ParseRootKey(name + "/root.json"); ok {
			groups, parts = append(groups, group), append(parts, nil)
		}
	}
	errs := make([]error, len(groups))
	// A failure stops the loop but cancels no read, so the lowest group's error wins.
	all, failed := errgroup.WithContext(context.Background())
	all.SetLimit(partsAtOnce)
	for i := 0; i < len(groups) && failed.Err() == nil; i++ {
		all.Go(func() (err error) {
			parts[i], err = ReadBackup(ctx, b, id, groups[i])
			if err != nil {
				errs[i] = fmt.Errorf("group %d: %w", groups[i], err)
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return nil, cmp.Or(errs...)
	}
	return parts, nil
}

// partsAtOnce bounds the concurrent requests of ReadBackupParts.
const partsAtOnce = 8

// Backups lists the backups for which at least minParts groups have written their part, sorted by
// name and time.
//
// It only counts the parts, so a listed backup may be incomplete: see package complete.
func Backups(ctx context.Context, b objstore.Store, minParts int) (found []BackupID, err error) {
	parts := make(map[BackupID]int)
	for object, err := range b.List(ctx, BackupsPrefix) {
		if err != nil {
			return nil, err
		}
		id, _, ok := ParseBackupKey(object.Key)
		if !ok {
			continue
		}
		parts[id]++
		if parts[id] == minParts {
			found = append(found, id)
		}
	}
	return found, nil
}
