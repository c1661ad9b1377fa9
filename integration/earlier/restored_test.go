package earlier

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const (
	maxGroups   = 4096 // an incarnation modulo this is its group
	identityKey = "cold/identity"
	// restoreTime replaces each time that lies within a restore.
	restoreTime = -1
)

// restored is the result of a restore.
type restored struct {
	data, store  string // the arguments of --data and --cold; store is empty for a local one
	report       string
	began, ended int64 // in Unix milliseconds
	groups       []groupState
}

// storeIdentity is the part of a store's identity that is random.
type storeIdentity struct {
	Store string
	Floor uint64 `json:"incarnation"`
}

func (r restored) identity(t *testing.T) (id storeIdentity) {
	t.Helper()
	for _, it := range r.groups[0].items {
		if f := (fields{it.body}); it.kind == itemMetadata && f.text() == identityKey {
			f.uvarint()
			if err := json.Unmarshal([]byte(f.text()), &id); err != nil {
				t.Fatal(err)
			}
		}
	}
	if id.Floor == 0 {
		t.Fatalf("%s has no floor of incarnations", r.data)
	}
	return id
}

// entries returns the entries of all groups, by name.
func (r restored) entries() map[string]entry {
	all := make(map[string]entry)
	for _, g := range r.groups {
		maps.Copy(all, g.entries)
	}
	return all
}

// facts describes every part of the state, by its subject. It leaves out the restore's time, the
// store's identity, the values of new incarnations, the feature version, and what depends on a
// replica's log and index tables.
func (r restored) facts(t *testing.T) map[string]string {
	t.Helper()
	id, facts := r.identity(t), make(map[string]string)
	for number, g := range r.groups {
		for _, it := range g.items {
			subject, fact := r.describeItem(it, id)
			facts[fmt.Sprintf("group %d: %s", number, subject)] += fact + ";"
		}
		for name, e := range g.entries {
			facts[fmt.Sprintf("group %d: stream %q", number, name)] = r.describeEntry(e, id.Floor)
		}
		for name, unflushed := range g.unflushed {
			facts[fmt.Sprintf("group %d: unflushed bytes of %q", number, name)] = strconv.Quote(string(unflushed))
		}
	}
	return facts
}

func (r restored) time(t int64) int64 {
	if r.began <= t && t <= r.ended {
		return restoreTime
	}
	return t
}

func (r restored) describeEntry(e entry, floor uint64) string {
	e.Touched, e.History = r.time(e.Touched), slices.Clone(e.History)
	for i := range e.History {
		if e.History[i].Incarnation > floor {
			e.History[i].Incarnation = 0 // see requireNewIncarnations
		}
	}
	return fmt.Sprintf("%+v", e)
}

func (r restored) describeItem(it item, id storeIdentity) (subject, fact string) {
	f := fields{it.body}
	switch it.kind {
	case itemCounters:
		c := append(f.uvarints(), 0, 0) // the last two are optional
		return "counters", fmt.Sprintf("release %d, object %x, version %d, time %d, removed %d", c[1], c[2], c[3], r.time(int64(c[4])), c[6])
	case itemIndex:
		return "all, expired and internal streams", fmt.Sprint(f.uvarints()[5:])
	case itemObject:
		return fmt.Sprintf("object %x", f.uvarint()), fmt.Sprintf("%d ranges, size %d", f.uvarint(), f.varint())
	case itemLive:
		return fmt.Sprintf("object %x", f.uvarint()), fmt.Sprintf("%d live bytes, %d of names", f.varint(), f.varint())
	case itemAccount:
		bucket, until, totals := f.text(), r.time(f.varint()), f.uvarints()
		if until == restoreTime {
			totals = totals[:2] // the rest is an integral over time
		}
		return "bucket " + bucket, fmt.Sprint("account ", until, totals)
	case itemUsage:
		return "bucket " + f.text(), fmt.Sprintf("%d streams, %d bytes", f.varint(), f.varint())
	case itemOverhead:
		return "bucket " + f.text(), fmt.Sprint("overhead ", f.varint(), f.varint(), f.varint())
	case itemMetadata:
		return fmt.Sprintf("metadata %q", r.describeText(f.text(), id)), fmt.Sprintf("version %d: %q", f.uvarint(), r.describeText(f.text(), id))
	}
	return fmt.Sprint("items of kind ", it.kind), fmt.Sprintf("%x", it.body)
}

var (
	milliseconds = regexp.MustCompile(`\b\d{13}\b`)
	requestTime  = regexp.MustCompile(`\d{8}T\d{6}Z`)
	columnGap    = regexp.MustCompile(` +`)
)

// describeText replaces the store's identity and the restore's time in a metadata key or value.
func (r restored) describeText(text string, id storeIdentity) string {
	text = strings.ReplaceAll(text, fmt.Sprint(id.Floor), "FLOOR")
	if id.Store != "" {
		text = strings.ReplaceAll(text, id.Store, "STORE")
	}
	return milliseconds.ReplaceAllStringFunc(requestTime.ReplaceAllString(text, "TIME"), func(digits string) string {
		t, _ := strconv.ParseInt(digits, 10, 64)
		return fmt.Sprint(r.time(t))
	})
}

// requireNewIncarnations checks that the future bytes of each stream have an incarnation of their
// own, which lies above the floor, and which its group will not issue again.
func (r restored) requireNewIncarnations(t *testing.T) {
	t.Helper()
	floor, issued := r.identity(t).Floor, make(map[uint64]bool)
	for number, g := range r.groups {
		counters := fields{g.items[0].body}
		last := counters.uvarints()[0]
		if last < floor || last%maxGroups != uint64(number) {
			t.Fatalf("the last incarnation of group %d is %d, and the floor is %d", number, last, floor)
		}
		for name, e := range g.entries {
			if strings.Contains(name, "\x00ref") {
				continue // a reference row has no offsets
			}
			if e.ID >= floor || len(e.History) == 0 {
				t.Fatalf("the floor is %d, and a stream is not renewed: %+v", floor, e)
			}
			next := e.History[0].Incarnation
			if next <= floor || next > last || next%maxGroups != uint64(number) || issued[next] {
				t.Fatalf("group %d issues from %d to %d, and a new incarnation is outside or repeated: %+v", number, floor, last, e)
			}
			issued[next] = true
		}
	}
}

// requireSameFacts reports the first few differences.
func requireSameFacts(t *testing.T, want, got map[string]string) {
	t.Helper()
	const shown = 8
	subjects := maps.Clone(want)
	maps.Copy(subjects, got)
	maps.DeleteFunc(subjects, func(subject, _ string) bool { return want[subject] == got[subject] })
	different := slices.Sorted(maps.Keys(subjects))
	for _, subject := range different[:min(len(different), shown)] {
		t.Errorf("%s\n0.9:   %.900s\ntoday: %.900s", subject, want[subject], got[subject])
	}
	if len(different) > 0 {
		t.Fatalf("%d of %d facts differ", len(different), len(want))
	}
}
