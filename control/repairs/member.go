package repairs

import (
	"context"
	"errors"
	"fmt"

	"ursula/control/admin"
	"ursula/control/stores"
	"ursula/core/cold/repair"
	"ursula/core/cold/repair/leader"
	"ursula/core/node/datadir"
	"ursula/core/objstore"
)

// Member implements admin.RepairMember for this node. It adds the node's stores to what its groups'
// leaders do.
type Member struct {
	*leader.Node
	id        string
	directory datadir.NodeIdentity
	stores    *stores.Manager
}

// NewMember returns the member with an id.
func NewMember(id string, directory datadir.NodeIdentity, o leader.Options, s *stores.Manager) *Member {
	if s.Monitor != nil { // a volatile store has no audit
		o.Record = s.Auditor.Record
		o.Unreadable = func() (keys []string) {
			for _, u := range s.Monitor.Unreadable() {
				keys = append(keys, u.Key)
			}
			return keys
		}
	}
	return &Member{leader.New(o), id, directory, s}
}

var errUnverified = errors.New("the node has not verified yet that the store is its cluster's")

// Reclaim implements repair.Cluster.
func (m *Member) Reclaim(ctx context.Context) error {
	if !m.stores.Writable() {
		return errUnverified
	}
	m.stores.ForgetDirectories()
	return m.Node.Reclaim(ctx)
}

// Describe implements repair.Cluster. It lists this node's copies only.
func (m *Member) Describe(ctx context.Context) (repair.Description, error) {
	d, err := m.Node.Describe(ctx)
	d.Cluster, d.Disks = m.directory.Cluster, []string{m.directory.Disk}
	if d.Store = m.stores.Location(); m.stores.Peers != nil && !d.Store.Shared() {
		d.Copies = append(d.Copies, repair.Copy{Node: m.id, Store: d.Store})
	}
	if m.stores.Cache != nil {
		d.Caches = []string{m.id}
	}
	for _, former := range m.stores.Former() {
		d.Copies = append(d.Copies, repair.Copy{Node: m.id, Store: former, Former: true})
	}
	return d, err
}

// Check implements repair.Cluster. It checks this node's copies only.
func (m *Member) Check(ctx context.Context, c repair.Check) ([]repair.Checked, error) {
	if len(c.Run) > repair.MaxRun {
		return nil, fmt.Errorf("%w: the name of a check has at most %d bytes", repair.ErrRefused, repair.MaxRun)
	}
	checked := m.stores.CheckCopies(ctx, c)
	if checked == nil {
		return nil, nil
	}
	checked.Node = m.id
	return []repair.Checked{*checked}, nil
}

// Read implements repair.Cluster.
func (m *Member) Read(ctx context.Context, r repair.Read) (part repair.Part, err error) {
	if r.Copy == nil {
		return m.Node.Read(ctx, r)
	}
	err = m.readCopy(ctx, r.Copy, func(store objstore.Store) (err error) {
		part, err = leader.ReadFrom(ctx, store, r)
		return err
	})
	return part, err
}

// List implements repair.Cluster.
func (m *Member) List(ctx context.Context, l repair.Listing) (page repair.ListingPage, err error) {
	if l.Copy == nil {
		return m.Node.List(ctx, l)
	}
	err = m.readCopy(ctx, l.Copy, func(store objstore.Store) (err error) {
		page, err = leader.ListFrom(ctx, store, l)
		return err
	})
	return page, err
}

func (m *Member) readCopy(ctx context.Context, c *repair.Copy, read func(objstore.Store) error) error {
	if c.Store.URL == repair.CacheURL && m.stores.Cache != nil {
		return read(m.stores.Cache.Contents())
	}
	err := m.stores.ReadCopy(ctx, c.Store.URL, read)
	if errors.Is(err, admin.ErrNoFormerStore) {
		err = fmt.Errorf("%w: %w", repair.ErrRefused, err)
	}
	return err
}

// Recheck implements admin.RepairMember.
func (m *Member) Recheck(ctx context.Context, key string) error {
	if key != "" {
		return m.Recovered(ctx, key)
	}
	if peers := m.stores.Peers; peers != nil {
		peers.Mirror().KickAll()
		peers.Mirror().Retry()
	}
	if m.stores.Monitor == nil { // a volatile store has no audit
		return nil
	}
	return m.stores.Auditor.Recheck(ctx)
}
