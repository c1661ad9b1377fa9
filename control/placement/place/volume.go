package place

// Volume is the file system with a node's data, in bytes. It is zero if that is not known.
type Volume struct {
	Free int64 `json:"free,omitempty"`
	Size int64 `json:"size,omitempty"`
}
