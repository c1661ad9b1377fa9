package restore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"sync"

	"github.com/cespare/xxhash/v2"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/routing"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// coverage says whether streams have all of their bytes in objects that are whole.
type coverage struct {
	ranges   *rangeFile
	checked  map[string]error // see verifier
	archived map[string]bool  // objects that are trusted to have their ranges
	groups   []*stream.Machine
	slots    *routing.Map
	failed   error // error from reading the ranges
}

func (c *coverage) groupOf(name stream.Name) int { return int(c.slots.Group(name)) }

// check returns what is wrong with each stream that lacks bytes, up to maxListed. After an error
// the result is unknown.
func (c *coverage) check() (lacking []error, _ error) {
	more := 0
	for _, m := range c.groups {
		m.EachEntry("", 0, func(info stream.Info, entry stream.Entry) bool {
			plan, err := entry.InheritedPlan(m.Group(), info.ID, info.First, info.Tail)
			err = describeGaps(c.appendGaps(nil, info.Name, info.First, info.Tail, plan, err))
			if snapshot := info.Snapshot; snapshot != nil {
				err = joinInLine(err, inPart("its snapshot", c.covers(info.Name.Snapshot(), snapshot.ID, snapshot.Size)))
			}
			if f := info.Fold; f.HasContent() && (err == nil || info.NeedsFold()) {
				part := "no data is lost: the history is intact, and a node replaces its fold when that is read"
				if info.NeedsFold() {
					part = "its fold, which has the rows of trimmed messages"
				}
				err = joinInLine(err, inPart(part, c.covers(info.Name.Fold(), f.ID, f.Size)))
			}
			switch {
			case err == nil:
			case len(lacking) < maxListed:
				lacking = append(lacking, fmt.Errorf("stream %s: %w", info.Name, err))
			default:
				more++
			}
			return c.failed == nil
		})
	}
	if more > 0 {
		lacking = append(lacking, fmt.Errorf("%d more streams lack bytes", more))
	}
	return lacking, errors.Join(c.failed, indexErr(c.groups))
}

// inPart says which part of a stream or store an error, which may be nil, is about.
func inPart(part string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", part, err)
}

// joinInLine is errors.Join without a line break.
func joinInLine(a, b error) error {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	return fmt.Errorf("%w; %w", a, b)
}

// covers checks the content of a snapshot or fold.
func (c *coverage) covers(name stream.Name, id, size uint64) error {
	plan, err := c.groups[c.groupOf(name)].InheritedPlan(name, id, 0, size)
	if err != nil {
		return errors.New("the manifest has no entry for its content")
	}
	return describeGaps(c.appendGaps(nil, name, 0, size, plan, nil))
}

// gap is a range of a stream that no whole object has.
type gap struct {
	from, to uint64
	why      string
}

// maxGaps bounds the gaps that are named for one stream. Further ones are counted.
const maxGaps = 10

func describeGaps(gaps []gap) (err error) {
	for i, g := range gaps {
		if i == maxGaps {
			return fmt.Errorf("%w; %d more ranges up to byte %d are missing or damaged", err, len(gaps)-i, gaps[len(gaps)-1].to)
		}
		err = joinInLine(err, fmt.Errorf("bytes %d to %d are %s", g.from, g.to, g.why))
	}
	return err
}

// appendGaps appends the gaps in the bytes [from, to) of a stream, also those that it inherits.
// plan and err are the results of InheritedPlan.
func (c *coverage) appendGaps(gaps []gap, name stream.Name, from, to uint64, plan stream.Plan, err error) []gap {
	if err != nil || plan.To != to {
		return append(gaps, gap{from, to, fmt.Sprintf("those of %s, which has them no more", name)})
	}
	group := uint32(c.groupOf(name))
	for _, s := range plan.Spans {
		switch in := s.Inherited; {
		case in != nil:
			plan, err := c.groups[c.groupOf(in.Source)].InheritedPlan(in.Source, in.SourceID, s.From, s.To)
			gaps = c.appendGaps(gaps, in.Source, s.From, s.To, plan, err)
		case s.Cold == nil || !c.has(group, name, s):
			if why, last := c.whyUncovered(group, s), len(gaps)-1; last >= 0 && gaps[last].to == s.From && gaps[last].why == why {
				gaps[last].to = s.To
			} else {
				gaps = append(gaps, gap{s.From, s.To, why})
			}
		}
	}
	return gaps
}

// whyUncovered describes a range that no whole object has. The intact blocks of a damaged object
// can still be read.
func (c *coverage) whyUncovered(group uint32, s stream.Span) string {
	if s.Cold != nil {
		key := coldobject.Of(group, s.Cold.Object).Key()
		if err := c.checked[key]; err != nil && !errors.Is(err, objstore.ErrNotFound) {
			return "in the damaged object " + key + ", and may still be readable"
		}
	}
	return "missing"
}

// has reports whether an object has a range of a stream, where the plan says.
func (c *coverage) has(group uint32, name stream.Name, s stream.Span) bool {
	key, hash := coldobject.Of(group, s.Cold.Object).Key(), xxhash.Sum64String(string(name))
	if c.archived[key] {
		return true
	}
	for at := s.From; at < s.To; {
		offset := s.Cold.Offset + at - s.From
		r, ok, err := c.ranges.find(key, offset)
		c.failed = cmp.Or(c.failed, err)
		if !ok || r.name != hash || r.from+offset-r.offset != at {
			return false
		}
		at = r.to
	}
	return true
}

// storedRange is an entry of an object's index.
type storedRange struct {
	offset   uint64 // offset in the object
	from, to uint64 // positions in the stream
	name     uint64 // hash
}

// rangeSize is the size of an encoded storedRange.
const rangeSize = 32

// pageRanges is how many ranges a lookup reads.
const pageRanges = 128

// objectRanges are the ranges of one object, sorted by offset.
type objectRanges struct {
	encoded *io.SectionReader
	pages   []uint64 // the offset of the first range in each page
}

// rangeFile holds the indexes of the objects that were verified. Together they have more entries
// than the store has streams, so they go to a file. Only calls of add may be concurrent.
type rangeFile struct {
	file vfs.File // nil keeps them in memory

	mu      sync.Mutex
	size    int64
	objects map[string]objectRanges // by key

	page [pageRanges * rangeSize]byte // buffer for find
}

func newRangeFile(file vfs.File) *rangeFile {
	return &rangeFile{file: file, objects: make(map[string]objectRanges)}
}

func (f *rangeFile) add(key string, index *coldobject.Index) error {
	entries := slices.SortedFunc(slices.Values(index.Entries()), func(a, b coldobject.Entry) int { return cmp.Compare(a.Offset, b.Offset) })
	encoded := make([]byte, 0, len(entries)*rangeSize)
	var pages []uint64
	for i, e := range entries {
		if i%pageRanges == 0 {
			pages = append(pages, e.Offset)
		}
		for _, field := range [...]uint64{e.Offset, e.From, e.To, xxhash.Sum64String(string(e.Name))} {
			encoded = binary.LittleEndian.AppendUint64(encoded, field)
		}
	}
	size := int64(len(encoded))
	f.mu.Lock()
	at := f.size
	f.size += size
	if f.file == nil {
		f.objects[key] = objectRanges{io.NewSectionReader(bytes.NewReader(encoded), 0, size), pages}
	} else {
		f.objects[key] = objectRanges{io.NewSectionReader(f.file, at, size), pages}
	}
	f.mu.Unlock()
	if f.file == nil {
		return nil
	}
	_, err := f.file.WriteAt(encoded, at)
	return err
}

// find returns the range that has the byte at an offset of an object.
func (f *rangeFile) find(key string, offset uint64) (found storedRange, ok bool, err error) {
	ranges := f.objects[key]
	next, _ := slices.BinarySearch(ranges.pages, offset+1)
	if next == 0 {
		return found, false, nil
	}
	at := int64(next-1) * int64(len(f.page))
	page := f.page[:min(int64(len(f.page)), ranges.encoded.Size()-at)]
	if n, err := ranges.encoded.ReadAt(page, at); n < len(page) {
		return found, false, err
	}
	sort.Search(len(page)/rangeSize, func(i int) bool {
		field := func(j int) uint64 { return binary.LittleEndian.Uint64(page[i*rangeSize+8*j:]) }
		r := storedRange{field(0), field(1), field(2), field(3)}
		if r.offset <= offset && offset-r.offset < r.to-r.from {
			found, ok = r, true
		}
		return r.offset > offset
	})
	return found, ok, nil
}
