package stores

import (
	"context"
	"fmt"
	"slices"

	"ursula/control/admin"
	"ursula/core/objstore"
)

// Claimable returns the documents of the current store, or nil if it has no manifest. Unlike the
// result of Open, it allows the creation of an identity that has been lost, which only an
// operator's repair may ask for.
func (m *Manager) Claimable() objstore.Conditional { return m.claimable }

// directoryMaker is a dirstore.Store, or a store that wraps one.
type directoryMaker interface{ ForgetDirectories() }

// ForgetDirectories lets a store on a disk create the directories again that have been removed from
// it.
func (m *Manager) ForgetDirectories() {
	if m.onDisk != nil {
		m.onDisk.ForgetDirectories()
	}
}

// Former returns the stores that the node has left and not purged.
func (m *Manager) Former() []objstore.Location {
	all := m.needed()
	for _, k := range m.History.Kept() {
		if k.URL != m.options.Store.URL && !slices.Contains(all, k.Location) {
			all = append(all, k.Location)
		}
	}
	return all
}

// ReadCopy calls read with the current store or a former one, by its URL. Reads use neither other
// stores nor other members.
func (m *Manager) ReadCopy(ctx context.Context, url string, read func(objstore.Store) error) error {
	if url == m.options.Store.URL {
		return read(m.current)
	}
	former := m.Former()
	i := slices.IndexFunc(former, func(l objstore.Location) bool { return l.URL == url })
	if i < 0 {
		return fmt.Errorf("%w: %q", admin.ErrNoFormerStore, url)
	}
	select { // a directory can be opened only once
	case m.purging <- struct{}{}:
		defer func() { <-m.purging }()
	case <-ctx.Done():
		return ctx.Err()
	}
	store, release, err := m.openFormer(ctx, former[i])
	if err != nil {
		return err
	}
	defer release()
	return read(store)
}
