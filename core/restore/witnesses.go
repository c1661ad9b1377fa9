package restore

import (
	"cmp"
	"errors"
	"fmt"

	"ursula/core/cold/search"
	"ursula/core/node/datadir"
)

// ReadReplicas replays the groups of a data directory, so that a search can use their states. It
// refuses a directory with any damage, because a state that is partly guessed proves nothing. The
// directory must stay open until release is called.
func ReadReplicas(dir *datadir.Survivor, s Scratch) (all []*search.Replica, release func(), _ error) {
	entries := newScratch(s.FS, s.Dir, cmp.Or(s.Batch, scratchBatch))
	d, err := readDisk(Survivor{Survivor: dir}, entries, nil)
	if err == nil {
		err = d.checkIntact()
	}
	if err != nil {
		entries.close()
		return nil, nil, err
	}
	for _, g := range d.groups() {
		// A split may not have been committed, and a leader of release 0.2 records no span.
		if r := d.replicas[g]; r.splitFrom == nil && r.lineage.Head().Term == r.End.Term {
			all = append(all, &search.Replica{
				Group:   g,
				Share:   r.Machine.Share(),
				Lineage: r.lineage,
				State:   r.Machine.Freeze(),
			})
		}
	}
	return all, func() {
		for _, r := range all {
			r.State.Release()
		}
		entries.close()
	}, nil
}

func (d *disk) checkIntact() error {
	if len(d.damage) > 0 {
		return fmt.Errorf("damage has cost %w", d.damage[0])
	}
	for _, r := range d.replicas {
		if !r.whole() {
			return errors.New("the index is damaged")
		}
	}
	return nil
}
