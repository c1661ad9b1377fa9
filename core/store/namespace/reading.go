package namespace

import "ursula/core/stream"

// Reading is the settings that change what reads return, as bits. Readers of the object store get
// it with the heartbeat.
type Reading uint8

// The values are stored in the heartbeat.
const (
	readsOffsets Reading = 1 << iota
	readsYjs
)

// Reading returns the settings that change what reads return.
func (s Settings) Reading() (r Reading) {
	if s.MessageOffsets {
		r |= readsOffsets
	}
	if s.Yjs {
		r |= readsYjs
	}
	return r
}

// Settings is the inverse of Settings.Reading.
func (r Reading) Settings() Settings {
	return Settings{MessageOffsets: r&readsOffsets != 0, Yjs: r&readsYjs != 0}
}

// IsDocument reports whether the setting Yjs applies to streams of a content type.
func IsDocument(contentType string) bool {
	return stream.MediaType(contentType) == stream.DefaultContentType
}
