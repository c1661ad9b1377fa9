package group

// Position is the progress of a group's leader at one moment.
type Position struct {
	Term    uint64
	Commit  uint64 // index of the last committed entry, which is of this term
	Applied uint64 // index of the last command applied
}
