package membership

// Origin says whose data a cluster has. A restore or a recovery creates a cluster with another name,
// and edges recognize it by this.
type Origin struct {
	Store  string `json:"store"`            // random; the ID in the object store's identity
	Epoch  uint64 `json:"epoch"`            // rises when a new cluster takes the store over
	Parent string `json:"parent,omitempty"` // the store that this one was copied or recovered from
}

// Replaces reports whether a cluster has taken over the object store of an older one.
func (o Origin) Replaces(old Origin) bool {
	return old.Store != "" && o.Store == old.Store && o.Epoch > old.Epoch
}

// Continues reports whether a cluster began with the data of an older one, in another object store
// or without one. The older one may still be in use.
func (o Origin) Continues(old Origin) bool { return old.Store != "" && o.Parent == old.Store }
