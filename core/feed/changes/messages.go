package changes

// Request is what a Listener says to another node.
type Request struct {
	Version uint64   `json:"version"`          // of the keys
	Before  uint64   `json:"before,omitempty"` // the version that the node was told of last
	Keys    []uint64 `json:"keys,omitempty"`   // left out if the node has them
	More    bool     `json:"more,omitempty"`   // these come to the keys of the version before
}

// News is what a Teller says to a listening node.
type News struct {
	Paths []string `json:"paths,omitempty"` // of streams that have changed
	Lost  bool     `json:"lost,omitempty"`  // others may have changed, too
}
