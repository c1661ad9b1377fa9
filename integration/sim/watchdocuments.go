package sim

import (
	"context"
	"fmt"
	"maps"
	"sync"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// document is a root, or a part of a complete backup.
type document struct {
	backup string // "" for a root
	group  uint32
	needs  map[string]bool // keys
}

func (d *document) String() string {
	if d.backup != "" {
		return fmt.Sprintf("the part of group %d in the backup %s", d.group, d.backup)
	}
	return fmt.Sprintf("the root of group %d", d.group)
}

// documents reads which objects the documents of a store refer to. It uses the product's decoders,
// and none of its reasoning about what may be deleted. It skips what it cannot read: tests damage
// documents, and others check those.
type documents struct {
	mu     sync.Mutex
	tables map[string]map[string][]uint64 // the objects of each stream; tables never change
	seen   map[string]*document           // by the store's name and the content
	// deleted holds the backups whose deletion has begun, although the remaining parts may have all
	// slots.
	deleted map[manifest.BackupID]bool
}

func isDocument(key string) bool {
	_, isRoot := manifest.ParseRootKey(key)
	return isRoot || manifest.IsBackupKey(key)
}

// deleting is called for each key that a server deletes from its current store.
func (d *documents) deleting(key string) {
	if id, _, ok := manifest.ParseBackupKey(key); ok {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.deleted == nil {
			d.deleted = make(map[manifest.BackupID]bool)
		}
		d.deleted[id] = true
	}
}

// newIn returns the documents that the write of a key has published. A leader's claim of a root
// publishes nothing.
func (d *documents) newIn(store objstore.Conditional, name, key string) []*document {
	d.mu.Lock()
	defer d.mu.Unlock()
	if id, _, ok := manifest.ParseBackupKey(key); ok {
		return d.backup(store, name, id)
	}
	group, _ := manifest.ParseRootKey(key)
	known := len(d.seen)
	if found := d.root(store, name, group); len(d.seen) > known {
		return found
	}
	return nil
}

// allIn returns the roots and the parts of the complete backups.
func (d *documents) allIn(store objstore.Conditional, name string) (all []*document) {
	d.mu.Lock()
	defer d.mu.Unlock()
	backups := make(map[manifest.BackupID]bool)
	for object := range store.List(context.Background(), "") {
		if group, ok := manifest.ParseRootKey(object.Key); ok {
			all = append(all, d.root(store, name, group)...)
		} else if id, _, ok := manifest.ParseBackupKey(object.Key); ok && !backups[id] {
			backups[id] = true
			all = append(all, d.backup(store, name, id)...)
		}
	}
	return all
}

func (d *documents) root(store objstore.Conditional, name string, group uint32) []*document {
	root, err := manifest.ReadRoot(context.Background(), store, group)
	if err != nil {
		return nil
	}
	return []*document{d.read(store, name, "", root)}
}

// backup returns the parts of a backup if they have all slots.
func (d *documents) backup(store objstore.Conditional, name string, id manifest.BackupID) (found []*document) {
	identity, unknown := manifest.ReadIdentity(context.Background(), store)
	parts, err := manifest.ReadBackupParts(context.Background(), store, id)
	if unknown != nil || err != nil || d.deleted[id] {
		return nil
	}
	slots := make(map[uint32]bool)
	for _, part := range parts {
		identity.ShareOf(part.Root.Group, part.Root.Share).EachSlot(func(s uint32) { slots[s] = true })
	}
	if len(slots) < int(slot.Count(uint32(identity.Groups))) {
		return nil
	}
	for _, part := range parts {
		found = append(found, d.read(store, name, id.Name, &part.Root))
	}
	return found
}

func (d *documents) read(store objstore.Store, name, backup string, root *manifest.Root) *document {
	where := fmt.Sprint(name, " ", root.Store, " ", root.Group, " ")
	return getOrAdd(&d.seen, fmt.Sprint(where, backup, root.Tables, root.Metadata), func() *document {
		found, streams := &document{backup, root.Group, make(map[string]bool)}, make(map[string][]uint64)
		for _, table := range root.Tables {
			for _, block := range table.Blocks {
				found.needs[coldobject.ID{Group: root.Group, Object: block.Object}.Key()] = true
			}
			rows, ok := d.rows(store, where, root.Group, table)
			maps.Copy(streams, rows)
			if !ok {
				clear(streams) // the table may have replaced any of them
			}
		}
		for _, objects := range streams {
			for _, object := range objects {
				found.needs[coldobject.Of(root.Group, object).Key()] = true
			}
		}
		if root.Metadata != 0 {
			found.needs[coldobject.ID{Group: root.Group, Object: root.Metadata}.PrivateKey()] = true
		}
		return found
	})
}

// rows returns the objects of each stream in a table. A deleted stream has none.
func (d *documents) rows(store objstore.Store, where string, group uint32, table manifest.Table) (_ map[string][]uint64, ok bool) {
	key := fmt.Sprint(where, table)
	if rows, ok := d.tables[key]; ok {
		return rows, true
	}
	rows := make(map[string][]uint64)
	for row, err := range manifest.Rows(context.Background(), store, group, []manifest.Table{table}) {
		rows[row.Name] = nil
		if err == nil && row.Entry != nil {
			var entry stream.Entry
			if entry, err = stream.DecodeEntry(row.Entry); err == nil {
				rows[row.Name] = entry.Objects()
			}
		}
		if err != nil {
			return nil, false
		}
	}
	if d.tables == nil {
		d.tables = make(map[string]map[string][]uint64)
	}
	d.tables[key] = rows
	return rows, true
}
