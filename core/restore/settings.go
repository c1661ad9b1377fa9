package restore

import (
	"time"

	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Settings lists the restored buckets whose settings do harm if they are outdated. The old cluster
// may have changed them after everything that the store or a disk knows.
type Settings struct {
	AsOf     time.Time // the last change of group 0, which has the settings
	Public   []string  // buckets that can be read without a credential
	Deleting []string  // buckets that expire, trim or fold their streams
	// KeptPrivate lists the buckets that are restored without public_read, because they are private
	// or deleted in a later state.
	KeptPrivate []string
}

// settingsOf reports the settings in the state of group 0.
func settingsOf(m *stream.Machine) Settings {
	s := Settings{AsOf: time.UnixMilli(m.Time())}
	for _, b := range namespace.InState(m) {
		if b.Settings.PublicRead {
			s.Public = append(s.Public, b.Name)
		}
		if b.Settings.Deletes() {
			s.Deleting = append(s.Deleting, b.Name)
		}
	}
	return s
}
