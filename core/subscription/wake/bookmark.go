package wake

import (
	"encoding/json"
	"fmt"
)

// Stamps has a log index for some groups, by their numbers. A missing group counts as 0.
type Stamps map[uint32]uint64

// Bookmark says how far the streams of a pattern have been listed: a stream whose last change is
// not after its group's stamp has a link or a mark, or needs neither. So the next listing can leave
// it out.
type Bookmark struct {
	Stamps Stamps `json:"stamps"` // not changed in place
	// Blocks is the number of mark blocks after the last listing of all streams.
	Blocks int `json:"blocks,omitempty"`

	// SkippedCloses means that some streams would need a link if closes were reported.
	SkippedCloses bool `json:"skipped_closes,omitempty"`
}

const bookmarkVersion = 1

type bookmarkRecord struct {
	Version int `json:"v"`
	Bookmark
}

// Encode returns the bookmark as a record.
func (b Bookmark) Encode() []byte {
	record, _ := json.Marshal(bookmarkRecord{bookmarkVersion, b}) // numbers cannot fail
	return record
}

// DecodeBookmark reads what Bookmark.Encode wrote. Errors wrap ErrRecord.
func DecodeBookmark(record []byte) (Bookmark, error) {
	var r bookmarkRecord
	if err := json.Unmarshal(record, &r); err != nil {
		return Bookmark{}, fmt.Errorf("%w: bookmark: %w", ErrRecord, err)
	}
	if r.Version != bookmarkVersion {
		return Bookmark{}, fmt.Errorf("%w: bookmark has version %d", ErrRecord, r.Version)
	}
	return r.Bookmark, nil
}
