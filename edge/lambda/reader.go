package lambda

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ursula/core/feed"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/edge/archive"
)

// Reader answers the reads for which the bucket of a store is enough: of closed streams, and of a
// limited part of any. All others fail with store.ErrElsewhere: only a node knows where an open
// stream ends and what is new, and renews a TTL.
type Reader struct {
	Archive store.Reader
	Limited bool // refuse reads without a limit: the response may be too small for all of the stream
	Alone   bool // there is no other server to ask, so offset -1 begins where the last checkpoint does
	Old     bool // no node answers: tell what the bucket has
}

var _ store.Reader = Reader{}

// bucketTimeout is how long a read waits for the first bytes of the bucket before a node gets it.
const bucketTimeout = 3 * time.Second

// Head implements store.Reader.
func (r Reader) Head(ctx context.Context, name stream.Name) (stream.Info, error) {
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	info, err := r.Archive.Head(ctx, name)
	if err == nil && !r.Old && (!info.Closed || changes(&info)) {
		err = store.ErrElsewhere
	}
	return info, elsewhere(err)
}

// Read implements store.Reader.
func (r Reader) Read(ctx context.Context, name stream.Name, request store.ReadRequest) (*store.Page, error) {
	if request.Live || request.Now || r.Limited && !request.Limited {
		return nil, store.ErrElsewhere
	}
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	page, err := r.Archive.Read(ctx, name, request)
	if err == nil && !r.Old && (changes(&page.Info) || !request.Limited && !page.Info.Closed || !r.Alone && request.StartMayMove(&page.Info)) {
		page.Release()
		return nil, store.ErrElsewhere
	}
	return page, elsewhere(err)
}

// changes reports whether a node has to know of a read, or may know better than the bucket.
func changes(info *stream.Info) bool {
	return info.Expiry.TTL >= 0 || info.Age > int64(archive.StaleAfter/time.Second)
}

// elsewhere has a node answer what the archive cannot tell for sure: only nodes say that there is no
// stream.
func elsewhere(err error) error {
	for _, unsure := range []error{store.ErrUnavailable, context.DeadlineExceeded, stream.ErrNotFound, stream.ErrGone} {
		if errors.Is(err, unsure) {
			return fmt.Errorf("%w: %v", store.ErrElsewhere, err)
		}
	}
	return err
}

// Tails leaves all live readers to another server.
type Tails struct{}

// Watch implements httpapi.Tails.
func (Tails) Watch(stream.Name) (*feed.Watch, error) { return nil, store.ErrElsewhere }

// WakeAll implements httpapi.Tails.
func (Tails) WakeAll() {}
