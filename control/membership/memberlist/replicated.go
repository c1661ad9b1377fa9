package memberlist

import (
	"context"
	"log/slog"
	"sync"

	"ursula/control/membership"
	"ursula/control/placement"
)

// Record is a replicated value that all members share.
type Record interface {
	// Next returns the value as this node knows it, once its version is later than the given
	// one. Version 0 stands for no value.
	Next(ctx context.Context, version uint64) (value []byte, now uint64, err error)
	// Update reads the value, linearizably, and replaces it by what change returns,
	// again when another node was faster. Nil leaves it as it is.
	Update(ctx context.Context, change func(value []byte) ([]byte, error)) error
}

// Replicated are the member list and the placement that the cluster shares. The store has what
// this node has seen of them.
type Replicated struct {
	*Store
	Members, Placements Record
}

// Update replaces the member list by what change makes of it. change is given version 0
// when there is none; an unchanged version writes nothing.
func (r Replicated) Update(ctx context.Context, change func(membership.List) (membership.List, error)) error {
	return r.members().update(ctx, change)
}

// UpdatePlacement is Update for the placement.
func (r Replicated) UpdatePlacement(ctx context.Context, change func(placement.Placement) (placement.Placement, error)) error {
	return r.placements().update(ctx, change)
}

// Follow stores each member list and each placement that the cluster gets, until ctx ends.
func (r Replicated) Follow(ctx context.Context, log *slog.Logger) {
	var following sync.WaitGroup
	following.Go(func() { r.members().follow(ctx, log.With("record", "member list")) })
	following.Go(func() { r.placements().follow(ctx, log.With("record", "placement")) })
	following.Wait()
}

func (r Replicated) members() shared[membership.List] {
	return shared[membership.List]{r.Members, membership.DecodeList, func(l membership.List) uint64 { return l.Version }, r.Learn}
}

func (r Replicated) placements() shared[placement.Placement] {
	return shared[placement.Placement]{r.Placements, placement.Decode, func(p placement.Placement) uint64 { return p.Version }, r.LearnPlacement}
}

// shared is a value with a version of its own, in a record.
type shared[T interface{ Encode() ([]byte, error) }] struct {
	record  Record
	decode  func([]byte) (T, error)
	version func(T) uint64
	learn   func(T) error // stores a newer value
}

func (s shared[T]) update(ctx context.Context, change func(T) (T, error)) error {
	var after T
	err := s.record.Update(ctx, func(value []byte) (encoded []byte, err error) {
		var before T
		if value != nil {
			if before, err = s.decode(value); err != nil {
				return nil, err
			}
		}
		if after, err = change(before); err != nil || s.version(after) == s.version(before) {
			return nil, err
		}
		return after.Encode()
	})
	if err != nil {
		return err
	}
	return s.learn(after)
}

func (s shared[T]) follow(ctx context.Context, log *slog.Logger) {
	for known := uint64(0); ; {
		encoded, version, err := s.record.Next(ctx, known)
		if err != nil {
			return
		}
		known = version
		value, err := s.decode(encoded)
		if err == nil {
			err = s.learn(value)
		}
		if err != nil {
			log.Error("cluster: a new version is not taken over", "error", err)
		}
	}
}
