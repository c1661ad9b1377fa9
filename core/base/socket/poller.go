package socket

// Event reports that a socket has new input.
type Event struct {
	Key uint32 // the key passed to Poller.Add
	// More means that a short read does not prove that the socket is drained: an error, the end of
	// the stream or urgent data follows, and no further event will report it.
	More bool
}
