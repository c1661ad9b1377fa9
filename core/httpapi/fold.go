package httpapi

import (
	"net/http"

	"ursula/core/stream"
)

const (
	hCompaction      = "Stream-Compaction"
	hCompactedOffset = "Stream-Compacted-Offset"
)

// describeFold sets the headers that say whether a State stream is compacted, and up to which
// offset.
func describeFold(head http.Header, info *stream.Info) {
	f := info.Fold
	if f == nil {
		return
	}
	head[hCompaction] = []string{"active"}
	if f.TooLarge {
		head[hCompaction] = []string{"too-large"}
	}
	if f.HasContent() {
		head[hCompactedOffset] = []string{info.At(f.At).String()}
	}
}
