// Package backup lists, creates and deletes the named backups of a cluster.
//
// Each group records a backup in a metadata entry, called its note. This package writes only the
// notes. The flusher of each group's leader (package cold) sees the notes. It writes or deletes the
// group's part of the backup, a copy of the group's checkpoint description (manifest.Root) in the
// object store.
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/ask"
	"ursula/core/base/rpc"
	"ursula/core/cold"
	"ursula/core/cold/backup/complete"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/cold/search"
	"ursula/core/objstore"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// Status is the progress of a named backup, as the admin API reports it.
type Status struct {
	Name    string `json:"name"`
	Request string `json:"request"`  // unique id of the creating request; begins with a timestamp
	Groups  int    `json:"groups"`   // groups that have written their part
	Of      int    `json:"of"`       // number of groups in the cluster
	Deleted bool   `json:"deleting"` // the parts are being deleted

	// Failed counts the groups whose part lacks objects. Groups does not include them.
	Failed int `json:"failed,omitempty"`
	// Missing counts the objects that the store lacked when these parts were written.
	Missing      int    `json:"missing,omitempty"`
	FirstMissing string `json:"first_missing,omitempty"` // key of one missing object

	// Only CheckedBackups sets these.
	Damage    string `json:"damage,omitempty"`    // damage to the parts in the current store
	Unchecked string `json:"unchecked,omitempty"` // why the parts could not be read
	Withheld  string `json:"withheld,omitempty"`  // why a needed object is not delivered
}

func (s Status) id() manifest.BackupID { return manifest.BackupID{Name: s.Name, Request: s.Request} }

// Complete reports whether the backup can be restored.
func (s Status) Complete() bool { return s.Groups == s.Of && !s.Deleted && s.Damage == "" }

// intact reports whether checkParts has read the parts of a complete backup, and found no damage.
func (s Status) intact() bool { return s.Complete() && s.Unchecked == "" }

// Damaged reports whether all groups have written their parts, but some part needs objects that are
// missing from the object store. It is false for a backup that is being deleted.
func (s Status) Damaged() bool { return s.Failed > 0 && s.Groups+s.Failed == s.Of && !s.Deleted }

// countSavedParts corrects Groups for a saved backup. One leader writes all its parts, and the
// others may note them a day later.
func (s *Status) countSavedParts() {
	if deletion.IsSaved(s.id()) && !s.Deleted {
		s.Groups = s.Of - s.Failed
	}
}

func find(all []Status, id manifest.BackupID) (Status, bool) {
	for _, s := range all {
		if s.Name == id.Name && s.Request == id.Request {
			return s, true
		}
	}
	return Status{}, false
}

// Groups gives access to the metadata entries of all groups in the cluster, including groups that
// other nodes lead.
type Groups interface {
	// Each calls the given function concurrently for every group, including those that a split is
	// still creating.
	Each(ctx context.Context, do func(ctx context.Context, group uint32) error) error
	// Metadata returns a group's metadata entries whose keys have the given prefix. The read is
	// linearizable.
	Metadata(ctx context.Context, group uint32, prefix string) ([]forward.Entry, error)
	// Commit proposes a command to a group and waits for the result. If the group rejects the
	// command, Commit returns the reason as its error.
	Commit(ctx context.Context, group uint32, c *stream.Command) error
}

// Manager manages the backups of one cluster. Its methods may be called concurrently.
type Manager struct {
	Groups Groups
	// Store is required by CheckedBackups. It lets DeleteBackup find backups that no group has a
	// note of.
	Store objstore.Conditional
	Kick  func() // makes this node's flusher act on the notes now
	// Unrecorded returns the damage that this node could not add to the list. It may be nil.
	Unrecorded func() []cold.DamageNote
	// Withheld returns the keys of the objects that nodes have found archived or denied. It must
	// not block, and may be nil.
	Withheld func() []string
	// Origin returns the origin of a group's state. If it is nil, CheckDeletion assumes that no
	// backup is from a history that a rollback has abandoned.
	Origin func(ctx context.Context, id manifest.StoreIdentity, group uint32) (*search.Origin, error)
	// Record adds the damage that DeleteUnlessLastCopy proves to the list. It may be nil.
	Record func(context.Context, []cold.DamageNote) error

	checks backgroundChecks

	links rpc.Caller
	peers func() []string // nil on a standalone node
}

const (
	// kickCall is the RPC that makes another member's flusher act on the backup notes at once.
	kickCall = rpc.JSON[rpc.None, rpc.None](rpc.Backups)
	// kickTimeout limits the wait for kickCall, because the called member may be down. A member
	// that misses the call acts on the notes at its next checkpoint.
	kickTimeout = time.Second

	// checkTimeout covers all reads of CheckedBackups. It is shorter than the admin client's
	// timeout.
	checkTimeout = 10 * time.Second
	checksAtOnce = 4 // backups
)

// Join connects the Manager to the Managers of the other members. The peers function returns the
// ids of those members. Call Join before any other method.
func (m *Manager) Join(links rpc.Caller, mux rpc.Mux, peers func() []string) {
	m.links, m.peers = links, peers
	kickCall.Handle(mux, func(context.Context, string, rpc.None) (rpc.None, error) {
		m.Kick()
		return rpc.None{}, nil
	})
}

// Backups lists the named backups as the notes describe them.
func (m *Manager) Backups(ctx context.Context) (all []Status, err error) {
	var mu sync.Mutex
	byGroup := make(map[uint32][]cold.BackupNote)
	err = m.Groups.Each(ctx, func(ctx context.Context, group uint32) error {
		notes, err := m.notes(ctx, group, cold.BackupNotes)
		mu.Lock()
		defer mu.Unlock()
		byGroup[group] = notes
		return err
	})
	if err != nil {
		return nil, err
	}
	var ids []manifest.BackupID
	byID := make(map[manifest.BackupID][]cold.BackupNote)
	for _, group := range slices.Sorted(maps.Keys(byGroup)) {
		for _, note := range byGroup[group] {
			if byID[note.BackupID] == nil {
				ids = append(ids, note.BackupID)
			}
			byID[note.BackupID] = append(byID[note.BackupID], note)
		}
	}
	for _, id := range ids {
		all = append(all, summarize(byID[id], len(byGroup)))
	}
	return all, nil
}

// CheckedBackups is like Backups, but also reads the parts of the complete ones. Of the objects
// that the parts name, it checks only those on the list of damage, and those of Withheld. It lists
// the backups even if the store fails. Otherwise it adds those that have parts in the store, but no
// notes.
func (m *Manager) CheckedBackups(ctx context.Context) ([]Status, error) {
	all, err := m.Backups(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	damage, err := m.knownDamage(ctx)
	if err != nil {
		return nil, err
	}
	var checks errgroup.Group
	checks.SetLimit(checksAtOnce)
	for i := range all {
		all[i].countSavedParts()
		if all[i].Complete() {
			checks.Go(func() error { m.checkParts(ctx, &all[i], damage); return nil })
		}
	}
	if err := checks.Wait(); err != nil {
		return nil, err
	}
	unnoted, _ := m.unnoted(ctx, all) // a store that fails must not hide the noted backups
	m.markWithheld(ctx, all)
	return append(all, unnoted...), nil
}

// checkParts sets s.Damage or s.Unchecked, unless the store has all parts of the backup intact.
func (m *Manager) checkParts(ctx context.Context, s *Status, damage []cold.DamageNote) {
	var err error
	s.Damage, err = m.damageOfParts(ctx, s.id(), damage)
	if err != nil {
		s.Unchecked = err.Error()
	}
}

// damageOfParts reads the parts of a backup, and returns its Status.Damage.
func (m *Manager) damageOfParts(ctx context.Context, id manifest.BackupID, damage []cold.DamageNote) (string, error) {
	store, err := manifest.ReadIdentity(ctx, m.Store)
	if err != nil {
		return "", err
	}
	verdict, err := complete.Judge(ctx, m.Store, store, id)
	switch {
	case err != nil:
		return "", err
	case verdict.Damaged != nil:
		return "damaged: " + verdict.Damaged.Error(), nil
	case verdict.Partial != nil:
		return "incomplete: some groups have no part in the current store", nil
	case verdict.Lacking != nil: // the notes of a saved backup record no damage
		return "damaged: it lacks " + verdict.Lacking.FirstMissing, nil
	}
	return m.damageOf(ctx, verdict.Parts, damage)
}

// summarize combines the groups' notes of one backup into its Status. The notes show only the
// progress of its creation; complete.Judge says whether the backup is good.
func summarize(notes []cold.BackupNote, groups int) Status {
	s := Status{Name: notes[0].Name, Request: notes[0].Request, Of: groups}
	// Index by first missing key, so that a note and a split's copy of it count only once.
	missing := make(map[string]int)
	for _, note := range notes {
		s.Deleted = s.Deleted || note.Gone
		switch {
		case note.Missing > 0:
			missing[note.FirstMissing] = note.Missing
			s.Failed++
		case note.To != 0:
			s.Groups++
		}
	}
	for _, key := range slices.Sorted(maps.Keys(missing)) {
		s.Missing += missing[key]
		s.FirstMissing = cmp.Or(s.FirstMissing, key)
	}
	return s
}

// CreateBackup asks the leaders of all groups to write their parts of a backup. It does so by
// committing a note in each group. It returns once every group has the note, without waiting for
// the parts. It is safe to call it again with the same name and request id.
//
// If it loses a race with another creation or with a deletion, it fails and deletes the notes that
// it has written.
func (m *Manager) CreateBackup(ctx context.Context, name, request string) error {
	id := manifest.BackupID{Name: name, Request: request}
	if err := id.Check(); err != nil {
		return err
	}
	exists := fmt.Errorf("%w: %s: delete it, or choose another name", manifest.ErrBackupExists, name)
	all, err := m.Backups(ctx) // check for a name conflict before writing to any group
	if err != nil {
		return err
	}
	if slices.ContainsFunc(all, func(s Status) bool { return s.Name == name && s.Request != request }) {
		return exists
	}
	err = m.update(ctx, name, nil, func(note cold.BackupNote) (cold.BackupNote, error) {
		if note.Version != 0 && note.BackupID != id {
			return note, exists
		}
		note.BackupID = id
		return note, nil
	})
	if err == nil {
		// A concurrent deletion may have visited some groups before they had the note. If so, it
		// has already marked firstGroup.
		if kept, err := m.Keeps(ctx, firstGroup, id); kept || err != nil {
			return err
		}
		err = fmt.Errorf("%w: another request has deleted %s meanwhile", manifest.ErrNoBackup, name)
	} else if !errors.Is(err, exists) {
		return err // the caller may repeat the request
	}
	if failed := m.update(ctx, name, nil, markGone(request)); failed != nil {
		return fmt.Errorf("%w; a partial backup may remain until you delete %s: %v", err, name, failed)
	}
	return err
}

// Keeps reports whether a group still needs its part of the given backup. That is so while the
// group has a note for the backup that is not marked as Gone. The read is linearizable.
//
// A group commits the note before it writes its part. So if the caller has found a part in an
// object store, a missing note means that the backup was deleted. The exception is a saved backup
// (deletion.IsSaved), which is noted later.
func (m *Manager) Keeps(ctx context.Context, group uint32, id manifest.BackupID) (bool, error) {
	notes, err := m.notes(ctx, group, cold.BackupNotes+id.Name)
	return slices.ContainsFunc(notes, func(n cold.BackupNote) bool { return n.BackupID == id && !n.Gone }), err
}

// change computes a group's new backup note from the current one, which is zero if the group has
// none.
type change func(cold.BackupNote) (cold.BackupNote, error)

// firstGroup gets each change before the other groups, so its log decides between concurrent
// requests for one name.
const firstGroup = 0

// update applies a change to the note of a backup in firstGroup, and then in all groups
// concurrently. If guard is not nil, the commit in firstGroup includes it, and a conflict there is
// returned.
func (m *Manager) update(ctx context.Context, name string, guard *stream.MetadataBatch, apply change) (err error) {
	do := func(ctx context.Context, group uint32) error {
		for {
			if err := m.updateGroup(ctx, group, name, nil, apply); !errors.Is(err, stream.ErrMetadataConflict) {
				return err
			}
		}
	}
	if guard == nil {
		err = do(ctx, firstGroup)
	} else {
		err = m.updateGroup(ctx, firstGroup, name, guard, apply)
	}
	if err == nil {
		err = m.Groups.Each(ctx, func(ctx context.Context, group uint32) error {
			if group == firstGroup {
				return nil // a second visit could bring back a note that was deleted meanwhile
			}
			return do(ctx, group)
		})
	}
	m.Kick() // also after an error: some groups may have the new note
	if m.peers != nil {
		ask.All(ctx, kickTimeout, m.peers(), func(ctx context.Context, peer string) (rpc.None, error) {
			return kickCall.Ask(ctx, m.links, peer, rpc.None{})
		})
	}
	return err
}

// maxUpdates limits the attempts of updateGroup.
const maxUpdates = 4

// updateGroup applies a change to a group's note. It starts again if a change of leader leaves the
// outcome unknown, because the user would otherwise be left with a part of a backup.
func (m *Manager) updateGroup(ctx context.Context, id uint32, name string, guard *stream.MetadataBatch, apply change) (err error) {
	for range maxUpdates {
		if err = m.compareAndSet(ctx, id, name, guard, apply); !errors.Is(err, group.ErrUnknownOutcome) || ctx.Err() != nil {
			break
		}
	}
	return err
}

func (m *Manager) compareAndSet(ctx context.Context, group uint32, name string, guard *stream.MetadataBatch, apply change) error {
	notes, err := m.notes(ctx, group, cold.BackupNotes+name)
	if err != nil {
		return err
	}
	var before cold.BackupNote
	if i := slices.IndexFunc(notes, func(n cold.BackupNote) bool { return n.Name == name }); i >= 0 {
		before = notes[i]
	}
	after, err := apply(before)
	if err != nil || after == before {
		return err
	}
	c := after.Command(after.Entry())
	if guard != nil {
		c.Metadata.Checks = append(c.Metadata.Checks, guard.Checks...)
		c.Metadata.Sets = append(c.Metadata.Sets, guard.Sets...)
	}
	return m.Groups.Commit(ctx, group, c)
}

// notes returns a group's backup notes whose keys have the given prefix.
func (m *Manager) notes(ctx context.Context, group uint32, prefix string) (notes []cold.BackupNote, err error) {
	entries, err := m.Groups.Metadata(ctx, group, prefix)
	for _, e := range entries {
		note, damaged := cold.ReadBackupNote(e.Value, e.Version)
		if damaged != nil {
			return nil, fmt.Errorf("metadata entry %s: %w", e.Key, damaged)
		}
		notes = append(notes, note)
	}
	return notes, err
}
