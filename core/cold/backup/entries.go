package backup

import (
	"context"
	"encoding/json"

	"ursula/core/replication/forward"
	"ursula/core/stream"
)

// load reads the record.
func (s *Scheduler) load(ctx context.Context) (*record, error) {
	entry, err := s.readEntry(ctx, scheduleKey)
	r := new(record)
	if err == nil && entry.Version != 0 {
		r, err = decodeRecord(entry.Value, entry.Version)
	}
	if err != nil {
		return nil, err
	}
	s.began.set(r.Began)
	return r, nil
}

// readEntry reads a metadata entry of firstGroup, linearizably. An absent one has the version 0.
func (s *Scheduler) readEntry(ctx context.Context, key string) (forward.Entry, error) {
	entries, err := s.Manager.Groups.Metadata(ctx, firstGroup, key)
	if err != nil || len(entries) == 0 || entries[0].Key != key {
		return forward.Entry{}, err
	}
	return entries[0], nil
}

// writeEntry stores a metadata entry of firstGroup as JSON, if it still has the given version.
func (s *Scheduler) writeEntry(ctx context.Context, key string, version uint64, value any) error {
	encoded, err := json.Marshal(value)
	if err != nil {
		return err
	}
	batch := &stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: key, Version: version}},
		Sets:   []stream.MetadataSet{{Key: key, Value: encoded}},
	}
	return s.Manager.Groups.Commit(ctx, firstGroup, &stream.Command{Op: stream.OpMetadata, Metadata: batch})
}
