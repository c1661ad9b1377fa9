package state

import (
	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

// Loss is the unacknowledged data of a stream that has expired.
type Loss struct {
	Path    string `json:"path"`
	Bytes   uint64 `json:"skipped_bytes"`
	Running bool   `json:"-"` // a worker was handling the stream
}

// Expires reports whether a stream exists and has a TTL or an expiry time.
func Expires(info stream.Info) bool {
	_, expires := info.Expiry.Deadline(info.Touched)
	return expires && info.Name != ""
}

// countExpired stages the skipping of a link's unacknowledged bytes if its stream has expired. Call
// it only together with a change of the link, so that one commit counts them.
func (m *Machine) countExpired(link wake.Link) {
	tail := m.ExpiredTails[link.Stream]
	if bytes := tail - min(link.Acked.Position, tail); bytes > 0 {
		m.Head.Skipped += bytes
		m.Losses = append(m.Losses, Loss{link.Path, bytes, link.Attempt.Running})
	}
}

// PrepareExpiry stages what countExpired needs for the streams that will expire: the link must
// belong to the stream, and must change when the stream is gone. An explicit link stays, and then
// loses only its time.
func (m *Machine) PrepareExpiry(links []wake.Link, now int64) {
	for _, link := range links {
		info, exists := m.tail(link.Path)
		leased := m.Head.Deadline != 0 && link.Stream != 0 // the holder's acks need the old link
		if !Expires(info) || leased && link.Left(info, exists) {
			continue
		}
		if view, ok := m.view(link); ok && view.Explicit && view.Pending() && view.Since == 0 {
			view.Since = view.PendingSince(now)
			m.put(view.Link)
		}
	}
}
