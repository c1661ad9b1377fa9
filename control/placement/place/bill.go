package place

// Bill is what a node has asked of an object store that charges for requests, since the
// node started. It is zero if the store does not.
type Bill struct {
	Gets    int64   `json:"gets,omitempty"`
	Stats   int64   `json:"stats,omitempty"` // of objects' sizes
	Puts    int64   `json:"puts,omitempty"`
	Deletes int64   `json:"deletes,omitempty"`
	Lists   int64   `json:"lists,omitempty"`
	Dollars float64 `json:"dollars,omitempty"` // cost of these requests at list prices
}
