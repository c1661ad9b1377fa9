package stores

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"
	"sync"
	"time"

	"ursula/core/base/formats"
	"ursula/core/base/iolock"
	"ursula/core/objstore"
	"ursula/core/storage/vfs"
)

// HistoryFile is the name of the file of a History in a data directory.
const HistoryFile = "cold.json"

const (
	historyVersion  = 1
	maxHistoryBytes = 64 << 10
)

// ErrDamaged means that the history file is corrupt.
var ErrDamaged = errors.New("record of the stores of cold objects is damaged")

// History records which stores a data directory has used (docs/internals/formats/node.md), so that
// objects can be found where they were written. A Location without a URL is the store inside the
// data directory. It is safe for concurrent use.
type History struct {
	files vfs.FS
	file  string

	saving iolock.Mutex // held from the start of a change until it is on disk
	mu     sync.Mutex   // never held during a save; a change needs both locks
	stores historyState
}

// historyState is the content of the file. Each URL appears at most once.
type historyState struct {
	Current objstore.Location   `json:"present"`
	Former  []objstore.Location `json:"former"` // newest first; they may still have objects
	// Returned is when the node switched back to the current store from leaving or purging it.
	Returned time.Time `json:"returned,omitzero"`
	// Reused says that the current store was a former or a kept one before.
	Reused bool `json:"reused,omitempty"`
	// Kept are former stores whose objects are all copied, newest first. They await a purge.
	Kept []Kept `json:"kept,omitempty"`
}

// document is the file's JSON envelope. The checksum covers the raw bytes of Content.
type document struct {
	Version  int             `json:"version"`
	Checksum uint32          `json:"checksum"`
	Content  json.RawMessage `json:"content"`
}

// OpenHistory reads a history file. If there is none, the node has only ever used the store inside
// its data directory.
func OpenHistory(files vfs.FS, file string) (*History, error) {
	h := &History{files: files, file: file}
	content, err := vfs.ReadFile(files, file, maxHistoryBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return h, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	h.stores, err = decode(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return h, nil
}

// Use durably records d as the current store, and the previous one as a former store. Call it
// before the first write to d, and only once d is known to belong to this cluster.
func (h *History) Use(d objstore.Location, now time.Time) error {
	h.saving.Lock()
	defer h.saving.Unlock()
	return h.save(h.stores.with(d, now))
}

// Before returns the stores that would be former ones after Use(d), and the time at which the node
// switched back to d, or zero if it did not.
func (h *History) Before(d objstore.Location, now time.Time) (former []objstore.Location, returned time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := h.stores.with(d, now)
	return next.Former, next.Returned
}

// Knows reports whether a store is the current, a former or a kept one.
func (h *History) Knows(url string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stores.Current.URL == url || len(h.stores.without(url)) < len(h.stores.Former) || h.stores.kept(url) != nil
}

// with returns the state in which d is the current store. If d is a directory, its S3 settings
// apply to the former stores in S3.
func (s *historyState) with(d objstore.Location, now time.Time) historyState {
	next := historyState{Current: d, Former: s.without(d.URL), Returned: s.Returned, Reused: s.Reused, Kept: s.keptWithout(d.URL)}
	if s.Current.URL != d.URL {
		next.Returned, next.Reused = time.Time{}, len(next.Former) < len(s.Former) || s.kept(d.URL) != nil
		if k := s.kept(d.URL); len(next.Former) < len(s.Former) || k != nil && k.Purging {
			next.Returned = now.UTC().Truncate(time.Second)
		}
		next.Former = slices.Insert(next.Former, 0, s.Current)
	}
	if !d.Shared() && d.S3 != (objstore.S3{}) {
		next.Current.S3 = objstore.S3{}
		next.setS3(d.S3)
	}
	return next
}

// setS3 replaces the connection settings of the former and kept stores in S3.
func (s *historyState) setS3(how objstore.S3) {
	for i, d := range s.Former {
		if d.Shared() {
			s.Former[i].S3 = how
		}
	}
	for i, k := range s.Kept {
		if k.Shared() {
			s.Kept[i].S3 = how
		}
	}
}

// Current returns the store that gets new objects.
func (h *History) Current() objstore.Location {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stores.Current
}

// Reused reports whether the node has left the current store before, and come back to it.
func (h *History) Reused() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stores.Reused
}

// Former lists the stores that may still have objects, the newest first.
func (h *History) Former() []objstore.Location {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.stores.Former)
}

// Forget forgets a former store, durably, because it has no objects any more.
func (h *History) Forget(url string) error {
	h.saving.Lock()
	defer h.saving.Unlock()
	next := h.stores
	next.Former, next.Kept = next.without(url), next.keptWithout(url)
	return h.save(next)
}

func (s *historyState) without(url string) []objstore.Location {
	return slices.DeleteFunc(slices.Clone(s.Former), func(d objstore.Location) bool { return d.URL == url })
}

// save writes the file if the state has changed. The caller holds h.saving.
func (h *History) save(next historyState) error {
	if next.Current == h.stores.Current && slices.Equal(next.Former, h.stores.Former) && next.Returned.Equal(h.stores.Returned) &&
		slices.Equal(next.Kept, h.stores.Kept) {
		return nil
	}
	if err := vfs.ReplaceFile(h.files, h.file, encode(next)); err != nil {
		return fmt.Errorf("write %s: %w", h.file, err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stores = next
	return nil
}

func encode(s historyState) []byte {
	content, err := json.Marshal(s)
	if err != nil {
		panic("stores: a history has strings and booleans only: " + err.Error())
	}
	framed, err := json.Marshal(document{historyVersion, checksum(content), content})
	if err != nil {
		panic("stores: a document has JSON only: " + err.Error())
	}
	return append(framed, '\n')
}

func decode(encoded []byte) (s historyState, err error) {
	var d document
	err = json.Unmarshal(encoded, &d) // it sets the version even if other fields have other types
	if err := formats.Check("it", d.Version, historyVersion); err != nil {
		return s, err
	}
	if err != nil {
		return s, fmt.Errorf("%w: %w: %s", ErrDamaged, err, formats.SettingsRemedy)
	}
	if d.Checksum != checksum(d.Content) {
		return s, fmt.Errorf("%w: its checksum does not match: %s", ErrDamaged, formats.SettingsRemedy)
	}
	if d.Version != historyVersion {
		return s, fmt.Errorf("it has version %d; this build reads %d", d.Version, historyVersion)
	}
	return s, json.Unmarshal(d.Content, &s)
}

func checksum(content []byte) uint32 {
	return crc32.Checksum(content, crc32.MakeTable(crc32.Castagnoli))
}

// maxKept is how many kept stores a History remembers. Older ones are forgotten, not deleted.
const maxKept = 32

// Kept is a former store that the node no longer reads, and that still holds its data.
type Kept struct {
	objstore.Location
	// Purging says that a purge has begun, whose deletions may still be in flight.
	Purging bool `json:"purging,omitempty"`
}

// Kept lists the kept stores, the newest first.
func (h *History) Kept() []Kept {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.stores.Kept)
}

// Keep records durably that the current store has every needed object of a former one. It
// fails unless that store is listed as a former or a kept one.
func (h *History) Keep(k Kept) error {
	h.saving.Lock()
	defer h.saving.Unlock()
	next := h.stores
	next.Former, next.Kept = next.without(k.URL), next.keptWithout(k.URL)
	if len(next.Former) == len(h.stores.Former) && len(next.Kept) == len(h.stores.Kept) {
		return fmt.Errorf("%s is not a former store", k)
	}
	next.Kept = slices.Insert(next.Kept[:min(len(next.Kept), maxKept-1)], 0, k)
	return h.save(next)
}

// kept returns the kept store with a URL, or nil.
func (s *historyState) kept(url string) *Kept {
	if i := slices.IndexFunc(s.Kept, func(k Kept) bool { return k.URL == url }); i >= 0 {
		return &s.Kept[i]
	}
	return nil
}

func (s *historyState) keptWithout(url string) []Kept {
	return slices.DeleteFunc(slices.Clone(s.Kept), func(k Kept) bool { return k.URL == url })
}
