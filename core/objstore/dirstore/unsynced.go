package dirstore

import "sync"

// unsynced is the set of files that may be visible under a name that is not durable. It has one
// entry for each Put in progress, and for each object whose directory could not be synced, until
// that object is deleted.
type unsynced struct {
	mu      sync.Mutex
	writers map[string]int
	failed  map[string]bool
}

func newUnsynced() *unsynced {
	return &unsynced{writers: make(map[string]int), failed: make(map[string]bool)}
}

// begin must precede the rename, and end must follow the sync.
func (u *unsynced) begin(name string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.writers[name]++
}

func (u *unsynced) end(name string, failed bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if failed {
		u.failed[name] = true
	}
	u.writers[name]--
	if u.writers[name] == 0 {
		delete(u.writers, name)
	}
}

// forget must follow the removal of a file.
func (u *unsynced) forget(name string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.failed, name)
}

func (u *unsynced) has(name string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.writers[name] > 0 || u.failed[name]
}
