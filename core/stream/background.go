package stream

// MaxBackgroundLookups limits the sum of Command.BackgroundLookups in a log entry. A group applies
// nothing else while it reads the streams of an entry from its index.
const MaxBackgroundLookups = 512

// streamLookups counts the entry of a stream and those of its internal streams (see
// state.internalStreams).
const streamLookups = 4

// BackgroundLookups returns how many stream entries a replica may have to read from its index for a
// command of a background job. It is 0 for the commands that a client waits for.
func (c *Command) BackgroundLookups() int {
	switch {
	case c.Flush != nil:
		return min(len(c.Flush.Ranges), pieceLookups)
	case c.Op == OpRelease:
		return streamLookups + 1 // the reference row
	case c.Op == OpCopy, c.Op == OpDetach, c.Op == OpTrim && c.Automatic, c.Op.HasPriority() && c.Name != "":
		return streamLookups
	}
	return 0
}
