package coldstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"
	"sync"
	"time"

	"ursula/core/storage/vfs"
)

// HistoryFile is the name of the file of a History in a data directory.
const HistoryFile = "cold.json"

const (
	historyVersion  = 1
	maxHistoryBytes = 64 << 10
)

// ErrDamaged says that the file of a History cannot be trusted.
var ErrDamaged = errors.New("record of the stores of cold objects is damaged")

// History is what a data directory remembers of its stores (docs/formats/node.md), so that
// objects are found where they were put. A Description without URL is the directory within
// the data directory. Methods may be called concurrently.
type History struct {
	files vfs.FS
	file  string

	mu     sync.Mutex
	stores stores
}

// stores is what the file holds. A URL is in it once.
type stores struct {
	Present Description   `json:"present"`
	Former  []Description `json:"former"` // newest first; they may still have objects
	// Returned is when the present store came back from among the former ones.
	Returned time.Time `json:"returned,omitzero"`
	// Kept are former stores whose objects are all copied, newest first. They await a purge.
	Kept []Kept `json:"kept,omitempty"`
}

// document frames stores. The checksum covers the bytes of the content as they stand.
type document struct {
	Version  int             `json:"version"`
	Checksum uint32          `json:"checksum"`
	Content  json.RawMessage `json:"content"`
}

// OpenHistory reads a file. Without one there was never another store than the directory
// within the data directory.
func OpenHistory(files vfs.FS, file string) (*History, error) {
	h := &History{files: files, file: file}
	content, err := vfs.ReadFile(files, file, maxHistoryBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return h, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	if h.stores, err = decode(content); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return h, nil
}

// Use makes a store the present one, durably. The one before it becomes a former one. Call it
// before the first object is put there, and not for a store that may be somebody else's.
func (h *History) Use(d Description, now time.Time) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.save(h.stores.with(d, now))
}

// Before lists the stores that may have objects if d is the present one, and when d came back
// from among them, zero if it did not.
func (h *History) Before(d Description, now time.Time) (former []Description, returned time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := h.stores.with(d, now)
	return next.Former, next.Returned
}

// Knows says that the node has used a store and not left it for good.
func (h *History) Knows(url string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stores.Present.URL == url || len(h.stores.without(url)) < len(h.stores.Former) || h.stores.kept(url) != nil
}

// with returns what the file is to hold once d is the present store. What a directory is given
// for S3 is for the former stores there.
func (s *stores) with(d Description, now time.Time) stores {
	next := stores{Present: d, Former: s.without(d.URL), Returned: s.Returned, Kept: s.keptWithout(d.URL)}
	if s.Present.URL != d.URL {
		next.Returned = time.Time{}
		if k := s.kept(d.URL); len(next.Former) < len(s.Former) || k != nil && k.Purging {
			next.Returned = now.UTC().Truncate(time.Second)
		}
		next.Former = slices.Insert(next.Former, 0, s.Present)
	}
	if !d.Shared() && d.S3 != (S3{}) {
		next.Present.S3 = S3{}
		next.reach(d.S3)
	}
	return next
}

// reach changes how the former stores in S3 are reached.
func (s *stores) reach(how S3) {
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

// Present returns the store that gets new objects.
func (h *History) Present() Description {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stores.Present
}

// Former lists the stores that may still have objects, the newest first.
func (h *History) Former() []Description {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.stores.Former)
}

// Forget forgets a former store, durably, because it has no objects any more.
func (h *History) Forget(url string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := h.stores
	next.Former, next.Kept = next.without(url), next.keptWithout(url)
	return h.save(next)
}

func (s *stores) without(url string) []Description {
	return slices.DeleteFunc(slices.Clone(s.Former), func(d Description) bool { return d.URL == url })
}

// save writes only what is new. The caller holds mu.
func (h *History) save(next stores) error {
	if next.Present == h.stores.Present && slices.Equal(next.Former, h.stores.Former) && next.Returned.Equal(h.stores.Returned) &&
		slices.Equal(next.Kept, h.stores.Kept) {
		return nil
	}
	if err := vfs.ReplaceFile(h.files, h.file, encode(next)); err != nil {
		return fmt.Errorf("write %s: %w", h.file, err)
	}
	h.stores = next
	return nil
}

func encode(s stores) []byte {
	content, err := json.Marshal(s)
	if err != nil {
		panic("coldstore: a history has strings and booleans only: " + err.Error())
	}
	framed, err := json.Marshal(document{historyVersion, checksum(content), content})
	if err != nil {
		panic("coldstore: a document has JSON only: " + err.Error())
	}
	return append(framed, '\n')
}

func decode(encoded []byte) (s stores, err error) {
	var d document
	if err := json.Unmarshal(encoded, &d); err != nil {
		return s, fmt.Errorf("%w: %w: restore it from a backup", ErrDamaged, err)
	}
	if d.Checksum != checksum(d.Content) {
		return s, fmt.Errorf("%w: its checksum does not match: restore it from a backup", ErrDamaged)
	}
	if d.Version != historyVersion {
		return s, fmt.Errorf("it has version %d; this build reads %d", d.Version, historyVersion)
	}
	return s, json.Unmarshal(d.Content, &s)
}

func checksum(content []byte) uint32 {
	return crc32.Checksum(content, crc32.MakeTable(crc32.Castagnoli))
}
