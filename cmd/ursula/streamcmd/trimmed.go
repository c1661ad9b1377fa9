package streamcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"ursula/core/base/shellquote"
	"ursula/core/client"
	"ursula/core/stream"
)

// trimmedBefore is the warning about a read that asked for the start of a stream, and began at a
// later offset.
const trimmedBefore = "the data before offset %s has been trimmed, and is not printed"

// snapshotInstead is the warning about a read of trimmed updates in a bucket with the setting yjs.
const snapshotInstead = "data has been trimmed, so the snapshot at offset %s is printed in its place"

// describeTrim says what a read from the start lacks, if the stream is trimmed before an offset.
func describeTrim(ctx context.Context, s *client.Stream, first client.Offset) string {
	return cmp.Or(describeFold(ctx, s), fmt.Sprintf(trimmedBefore, first))
}

// describeFold says what a read from the start of a compacted stream prints. It returns nothing for
// other streams.
func describeFold(ctx context.Context, s *client.Stream) string {
	info, _ := s.Head(ctx) // if it fails, the plain warning stands
	if at := info.Header.Get("Stream-Compacted-Offset"); at != "" {
		return fmt.Sprintf("the stream is compacted: of the messages before offset %s, only those that the rows need are printed", at)
	}
	return ""
}

// isTrimmed reports whether a stream had data before its earliest retained offset. later is any
// offset from there on.
func isTrimmed(ctx context.Context, s *client.Stream, first, later client.Offset) bool {
	start, err := stream.ParseOffset(string(first))
	if err != nil { // only Ursula names that offset
		return false
	}
	if end, _ := stream.ParseOffset(string(later)); start.Position > 0 || end.Position > 0 {
		return start.Position > 0
	}
	// A migrated stream has the position in the second half of its offsets. Only the server can
	// tell it from an empty one.
	_, err = s.Page(ctx, client.Offset(stream.Offset{}.String()), 1)
	return hasCode(err, "offset-not-retained")
}

// suggestSnapshot adds advice to the refusal of a trimmed offset, if the stream has a snapshot.
func suggestSnapshot(ctx context.Context, s *client.Stream, err error) error {
	if !hasCode(err, "offset-not-retained") {
		return err
	}
	info, _ := s.Head(ctx) // if it fails, the refusal stands as it is
	at := info.Header.Get("Stream-Snapshot-Offset")
	if at == "" {
		return err
	}
	return fmt.Errorf("%w; a snapshot replaces that data: print it with 'ursula stream snapshot get', and read on with --from %s",
		err, shellquote.Word(at))
}

// hasCode reports whether err is a refusal by Ursula with this code.
func hasCode(err error, code string) bool {
	refused, ok := errors.AsType[*client.Error](err)
	return ok && refused.Code == code
}
