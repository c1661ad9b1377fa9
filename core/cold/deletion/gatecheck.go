package deletion

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"ursula/core/cold/backup/complete"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
)

// maxReading is how long one gate check spends on the tables of backups, apart from finishing a
// part. A gate check that has spent as long on any tables checks the store once more, since what
// it saw first is old by then.
const maxReading = time.Minute

// Request is the leader's view of its group at the start of a gate check.
type Request struct {
	Group      uint32
	Term       uint64
	Objects    []uint64 // the objects that the state references
	Shared     []uint64 // the subset that it references only on behalf of its descendants
	Tables     []uint64 // the objects with the tables of the stored root
	Damaged    []string // keys of the objects that exist, but are on the list of damage
	Candidates []string // keys of the objects to delete, now or after their grace periods
	// Backups maps each backup that the state knows to the highest object number that it may need,
	// or to 0 while the group's part is being written or deleted.
	Backups map[manifest.BackupID]uint64
	// Deleting has the bounds of the backups whose parts are being deleted, or 0 if unwritten.
	Deleting map[manifest.BackupID]uint64
	// Complete caches Findings.Complete from earlier gate checks of any group, to avoid reading all
	// parts again.
	Complete map[Parts]bool
	// AcceptLoss gives up the objects that descendants lack now. They cause no veto in this
	// gate check or later ones.
	AcceptLoss bool
}

// Parts is a backup with a certain number of parts.
type Parts struct {
	Backup manifest.BackupID
	Count  int
}

// Findings are the result of a gate check.
type Findings struct {
	// Missing holds the sorted keys of the objects that the state needs and the store lacks.
	Missing []string
	Vetoes  map[string]Veto              // by candidate key
	Backups map[manifest.BackupID]Backup // except those that are being written or deleted

	// BackupsLack holds the sorted keys of the missing objects that the group's parts of
	// Request.Backups need, and BackupsCorrupt the errors of reading their damaged tables.
	BackupsLack    []string
	BackupsCorrupt []error

	// Complete reports whether each backup has the parts of all groups; no entry if one cannot be
	// read.
	Complete  map[Parts]bool
	TableLost bool  // the group's root has a missing or damaged table
	Corrupt   error // the error of reading that table, if it was read
	// Unfinished is true if the tables of some backups are left for the next gate check. Such a
	// backup may have no entry in Backups, and the candidates that it may need are neither cleared
	// nor vetoed.
	Unfinished bool

	cleared map[string]bool // the candidates without a veto
}

// Veto is the reason why an object must not be deleted.
type Veto struct {
	Group  uint32 // the group whose root or part needs the object, or cannot be read
	Backup string // the name, or "" for a root
	// Known is true if the leader should have known of this reference. It need not know of a backup
	// that is in progress or not in its state, or of another group's root, which may predate a
	// restore.
	Known bool
	// Missing is the key of an object that a descendant's root lacks, if that is the reason.
	Missing string
}

// Backup describes a group's part of a backup.
type Backup struct {
	To      uint64 // see manifest.BackupPart; 0 if the group has no readable part
	Damaged bool   // the part, or something that it needs, is missing or damaged
}

// GateChecker finds the objects of one group that the store's roots and backups need. It remembers
// what each part of a backup needs, in about a byte for each object. The zero value is ready. It is
// not safe for concurrent use.
type GateChecker struct {
	Tables *TableCache // may be shared with other gate checkers; if nil, Check creates one

	parts     map[partID]partNeeds
	predating map[manifest.BackupID]bool // backups from before the group was split off
	unrelated map[uint32]bool            // groups that descend from another initial group
	verified  map[uint32]verifiedRoot    // by descendant
	siblings  siblings
}

// verifiedRoot describes a descendant's root that lacked no object, except those whose loss is
// accepted.
type verifiedRoot struct {
	full     int64    // manifest.Root.Full
	accepted []string // keys
}

// gateCheck is one pass over the store.
type gateCheck struct {
	*GateChecker
	Manifest
	request   Request
	found     Findings
	listing   *objcheck.Listing
	undecided map[string]coldobject.ID // the group's own candidates that have no veto so far

	reading   time.Duration // spent on tables
	allowance time.Duration // the time that is left for the tables of backups
	// unreadable records why the tables of parts could not be read, in this pass or the one before.
	unreadable map[partID]error

	// rootless means that a group that may descend from this one has no checkpoint, so its needs
	// are unknown.
	rootless bool
}

// Check clears or vetoes each candidate, and looks for missing objects and damaged backups. It
// fails if the store does, or if the group has a later leader.
func (in *GateChecker) Check(ctx context.Context, m Manifest, r Request) (Findings, error) {
	if in.Tables == nil {
		in.Tables = NewTableCache(nil)
	}
	if in.parts == nil {
		in.parts, in.predating = make(map[partID]partNeeds), make(map[manifest.BackupID]bool)
		in.unrelated, in.verified = make(map[uint32]bool), make(map[uint32]verifiedRoot)
	}
	i := &gateCheck{GateChecker: in, Manifest: m, request: r, allowance: maxReading, unreadable: make(map[partID]error)}
	err := i.run(ctx)
	if err == nil && i.reading >= maxReading {
		i = &gateCheck{GateChecker: in, Manifest: m, request: r, unreadable: i.unreadable}
		err = i.run(ctx)
	}
	if err != nil {
		return Findings{}, err
	}
	return i.found, nil
}

func (i *gateCheck) run(ctx context.Context) error {
	r := &i.request
	i.listing, i.undecided = objcheck.NewListing(i.Objects), make(map[string]coldobject.ID)
	i.found = Findings{Vetoes: make(map[string]Veto), Backups: make(map[manifest.BackupID]Backup), cleared: make(map[string]bool)}
	i.found.Complete = make(map[Parts]bool)
	for _, key := range r.Candidates {
		i.found.cleared[key] = true
		if id, ok := coldobject.ParseAnyKey(key); ok && id.Group == r.Group {
			// For another group's object, only the reference is released.
			i.undecided[key] = id
		}
	}
	// The order matters. The root shows that no later leader has deleted the missing objects, and a
	// root is saved as a backup before it is replaced.
	var err error
	i.found.Missing, err = i.listing.MissingOf(ctx, r.Group, r.Objects)
	if err == nil {
		lost, _ := i.listing.MissingOf(ctx, r.Group, r.Tables) // an outage is no damage
		i.found.TableLost = len(lost) > 0
	}
	if err == nil && (i.needsRoots() || len(i.found.Missing) > 0) {
		err = i.checkRoots(ctx)
	}
	if err == nil {
		err = i.readBackups(ctx)
	}
	if err == nil {
		err = i.pruneAccepted(ctx)
	}
	maps.DeleteFunc(i.predating, func(id manifest.BackupID, _ bool) bool { return r.Backups[id] == 0 })
	return err
}

// pruneAccepted forgets the accepted loss of each descendant's object that is back in the store,
// since it can be lost again.
func (i *gateCheck) pruneAccepted(ctx context.Context) error {
	for _, group := range slices.Sorted(maps.Keys(i.verified)) {
		last := i.verified[group]
		lost, err := i.listing.Unlisted(ctx, last.accepted)
		if err != nil {
			return err
		}
		i.verified[group] = verifiedRoot{last.full, lost}
	}
	return nil
}

// checkRoots calls readRoots, and drops from Missing the shared objects that no root needs. A
// descendant releases an object only after its backups are deleted, and a damaged backup must not
// cause a hold.
func (i *gateCheck) checkRoots(ctx context.Context) error {
	shared := make(map[string]bool)
	for _, object := range i.request.Shared {
		id := coldobject.Of(i.request.Group, object)
		if key := id.Key(); has(i.found.Missing, key) && !i.found.cleared[key] {
			shared[key], i.undecided[key] = true, id
		}
	}
	err := i.readRoots(ctx)
	i.found.Missing = slices.DeleteFunc(i.found.Missing, func(key string) bool {
		_, needed := i.found.Vetoes[key]
		return shared[key] && !needed && !i.rootless
	})
	for key := range shared { // they are not candidates
		delete(i.undecided, key)
		delete(i.found.Vetoes, key)
	}
	return err
}

// needsRoots reports whether reading further roots can have an effect.
func (i *gateCheck) needsRoots() bool { return len(i.undecided) > 0 || i.request.AcceptLoss }

// mayShare reports whether another group may descend from this one, and so reference its objects.
func (i *gateCheck) mayShare(group uint32) bool {
	return group > i.request.Group && int(group) >= i.Identity.Groups && !i.unrelated[group]
}

// readRoots collects the vetoes of the group's root, and of its possible descendants' roots.
func (i *gateCheck) readRoots(ctx context.Context) error {
	self := i.request.Group
	own, err := manifest.ReadRoot(ctx, i.Documents, self)
	switch {
	case isOutage(err):
		return err
	case err != nil:
		i.keepUpTo(math.MaxUint64, Veto{Group: self})
		return nil
	case own.Store != i.Identity.Store || own.Epoch > i.Identity.Epoch || own.Epoch == i.Identity.Epoch && own.Term > i.request.Term:
		return manifest.ErrFenced
	case !i.needsRoots():
		return nil
	}
	err = i.keepNeeds(ctx, own, Veto{Group: self, Known: own.Term == i.request.Term})
	if manifest.IsLost(err) {
		i.found.TableLost, i.found.Corrupt = true, err
	}
	ours, named := i.Identity.ShareOf(self, own.Share), descendants{}
	named.add(i.include(complete.Children(own)))
	i.siblings.refresh(own)
	for group := self + 1; i.needsRoots() && !isOutage(err); group++ {
		if !i.mayShare(group) || i.siblings.groups[group] && named[group] == nil {
			continue
		}
		var root *manifest.Root
		root, err = manifest.ReadRoot(ctx, i.Documents, group)
		switch {
		case named[group] != nil && (err != nil || root.State == nil):
			i.keepUpTo(math.MaxUint64, Veto{Group: group})
		case errors.Is(err, objstore.ErrNotFound):
			if !i.knows(group) {
				return nil
			}
			i.rootless = true
		case err != nil:
			i.keepUpTo(math.MaxUint64, Veto{Group: group})
		default:
			theirs := i.Identity.ShareOf(group, root.Share)
			i.unrelated[group] = !ours.Empty() && !theirs.Empty() && ours.Root != theirs.Root
			if !i.unrelated[group] {
				named.add(i.include(complete.Children(root)))
				i.rootless = i.rootless || root.State == nil
				if err = i.keepForDescendant(ctx, root); err == nil {
					err = i.noteSibling(ctx, root, ours)
				}
			}
		}
	}
	if isOutage(err) {
		return err
	}
	return nil
}

// keepForDescendant vetoes what a descendant's root needs, or everything if that may be lost: in an
// older copy of the store, any candidate may have the only bytes. Once the root has been intact,
// its own leader saves it before a loss, unless the root itself is lost. The next checkpoint is
// then a full one, so the check is repeated only after those.
func (i *gateCheck) keepForDescendant(ctx context.Context, root *manifest.Root) error {
	veto := Veto{Group: root.Group}
	err := i.keepNeeds(ctx, root, veto)
	last, verified := i.verified[root.Group]
	if err != nil || root.State == nil || verified && last.full == root.Full && !i.request.AcceptLoss {
		return err
	}
	missing, err := i.missingIn(ctx, root)
	if err != nil {
		i.keepUpTo(math.MaxUint64, veto)
		return err
	}
	if further := without(slices.Clone(missing), last.accepted); len(further) > 0 && !i.request.AcceptLoss {
		if now, err := manifest.ReadRoot(ctx, i.Documents, root.Group); err == nil && slices.Equal(now.Keys(), root.Keys()) {
			veto.Missing = further[0] // after a later checkpoint, it may have been deleted rightly
		}
		i.keepUpTo(math.MaxUint64, veto)
		return nil
	}
	i.verified[root.Group] = verifiedRoot{root.Full, missing}
	return nil
}

// missingIn returns the sorted keys of the objects that a root's streams need and the store lacks.
func (i *gateCheck) missingIn(ctx context.Context, root *manifest.Root) ([]string, error) {
	var failed error
	unlisted, err := i.needed(ctx, root, func(object uint64) bool {
		listed := false
		if failed == nil {
			listed, failed = i.listing.Lists(ctx, coldobject.Of(root.Group, object))
		}
		return !listed && failed == nil
	})
	if err := cmp.Or(failed, err); err != nil {
		return nil, err
	}
	return i.listing.MissingOf(ctx, root.Group, unlisted)
}

// keepNeeds vetoes what a group's current root needs. If that is unknown, it vetoes everything.
func (i *gateCheck) keepNeeds(ctx context.Context, root *manifest.Root, v Veto) error {
	candidates := make(map[uint64]bool, len(i.undecided))
	for _, id := range i.undecided {
		candidates[id.In(root.Group)] = true
	}
	objects, err := i.needed(ctx, root, func(object uint64) bool { return candidates[object] })
	if err != nil {
		i.keepUpTo(math.MaxUint64, Veto{Group: v.Group})
		return err
	}
	i.keepNamed(root, objects, v)
	return nil
}

// needed calls Manifest.needed, and records how long that takes.
func (i *gateCheck) needed(ctx context.Context, root *manifest.Root, matters func(object uint64) bool) ([]uint64, error) {
	defer func(began time.Time) { i.reading += time.Since(began) }(time.Now())
	return i.Manifest.needed(ctx, i.Tables, i.listing, root, matters)
}

// keepNamed vetoes a root's own keys, and the given sorted objects of its streams.
func (i *gateCheck) keepNamed(root *manifest.Root, objects []uint64, v Veto) {
	tables := slices.Sorted(slices.Values(root.Keys()))
	for key, id := range i.undecided {
		if _, found := slices.BinarySearch(objects, id.In(root.Group)); found || has(tables, key) {
			i.keep(key, v)
		}
	}
}

func (i *gateCheck) keepUpTo(bound uint64, v Veto) {
	for key, id := range i.undecided {
		if id.Object <= bound {
			i.keep(key, v)
		}
	}
}

func (i *gateCheck) keep(key string, v Veto) {
	i.found.Vetoes[key] = v
	delete(i.found.cleared, key)
	delete(i.undecided, key)
}
