package stream

import (
	"bytes"
	"fmt"
	"strings"
)

// What the server does for itself: the cold store, memory, expiry, records and
// snapshots.
var coldVerbs = map[string]func(*world, *args){
	// flush OBJECT [limit=]: the candidates | flush OBJECT STREAM:ID:FROM:TO:OFFSET...
	"flush": func(w *world, a *args) {
		object := a.parse(a.word())
		if len(a.words) > 0 {
			w.applyAndReport(flushCommand(a, object))
			return
		}
		w.applyAndReport(w.pack(object, int64(a.number("limit", 1<<20))))
	},
	// piece OBJECT STREAM:ID:FROM:TO:OFFSET...: a flush that further ones continue
	"piece": func(w *world, a *args) {
		c := flushCommand(a, a.parse(a.word()))
		c.Flush.More = true
		w.applyAndReport(c)
	},
	// sweep OBJECT...
	"sweep": func(w *world, a *args) {
		c := Command{Op: OpSweep}
		for len(a.words) > 0 {
			c.Objects = append(c.Objects, a.object(w.m().Group()))
		}
		w.applyAndReport(c)
	},
	// garbage: what a sweep may delete
	"garbage": func(w *world, _ *args) { w.say("%s last=%d", objectNames(w.m().Garbage()), w.m().LastObject()) },
	// evict TARGET
	"evict": func(w *world, a *args) { w.say("freed %d", w.m().Evict(int64(a.parse(a.word())))) },
	// due LIMIT
	"due": func(w *world, a *args) {
		due, next := w.m().Due(w.now, int64(a.number("grace", 0)), int(a.parse(a.word())))
		w.say("due %v next=%d", paths(due), next)
	},
	// record [check=KEY@VERSION] [set=KEY:VALUE] [unset=KEY]
	"record": func(w *world, a *args) { w.applyAndReport(Command{Op: OpMetadata, Metadata: recordsOf(a)}) },
	// snapshot: freeze, write, read back, and go on with what was read
	"snapshot": func(w *world, a *args) {
		var written bytes.Buffer
		_, err := w.m().Freeze().WriteTo(&written)
		a.check(err)
		restored, err := ReadSnapshot(&written)
		a.check(err)
		w.machines[w.name] = restored
	},
	// usage: the accounts
	"usage": func(w *world, _ *args) {
		u := w.m().Usage()
		w.say("streams=%d%s memory=%d unflushed=%d objects=%d cold=%d", u.Streams,
			when(u.Expired > 0, fmt.Sprint(" expired=", u.Expired)), u.Memory, u.Unflushed, u.Objects, u.ColdBytes)
	},
}

// objectNames returns the numbers of objects, with the group if it is another one.
func objectNames(objects []uint64) []string {
	names := make([]string, len(objects))
	for i, id := range objects {
		if owner, number := ObjectOwner(MaxGroups, id); owner != MaxGroups {
			names[i] = fmt.Sprintf("%d/%d", owner, number)
		} else {
			names[i] = fmt.Sprint(number)
		}
	}
	return names
}

// object reads what objectNames wrote for a group.
func (a *args) object(group uint32) uint64 {
	owner, number, foreign := strings.Cut(a.word(), "/")
	if !foreign {
		return a.parse(owner)
	}
	return ObjectIn(group, uint32(a.parse(owner)), a.parse(number))
}

// pack puts flush candidates into an object of the world's cold store.
func (w *world) pack(object uint64, limit int64) Command {
	f := &Flush{Object: object}
	var data []byte
	for _, c := range w.m().FlushCandidates(limit) {
		w.say("  %s#%d [%d,%d) ends=%d", c.Name.Path(), c.ID/MaxGroups, c.From, c.To, c.Ends)
		f.Ranges = append(f.Ranges, FlushedRange{
			Name: c.Name, ID: c.ID, From: c.From, To: c.To, Offset: uint64(len(data)),
		})
		data = append(data, bytes.Join(c.Parts, nil)...)
	}
	f.Size = int64(len(data))
	w.objects[w.object(object)] = data
	return Command{Op: OpFlush, Flush: f}
}

func flushCommand(a *args, object uint64) Command {
	f := &Flush{Object: object, Size: 100}
	for len(a.words) > 0 {
		var r FlushedRange
		var name string
		a.scan(strings.ReplaceAll(a.word(), ":", " "), "%s %d %d %d %d", &name, &r.ID, &r.From, &r.To, &r.Offset)
		r.Name, r.ID = asName(name), r.ID*MaxGroups
		f.Ranges = append(f.Ranges, r)
	}
	return Command{Op: OpFlush, Flush: f}
}

func recordsOf(a *args) *MetadataBatch {
	b := &MetadataBatch{}
	for _, check := range a.list("check") {
		key, version, _ := strings.Cut(check, "@")
		b.Checks = append(b.Checks, MetadataCheck{Key: key, Version: a.parse(version)})
	}
	for _, set := range a.list("set") {
		key, value, _ := strings.Cut(set, ":")
		b.Sets = append(b.Sets, MetadataSet{Key: key, Value: []byte(value)})
	}
	for _, key := range a.list("unset") {
		b.Sets = append(b.Sets, MetadataSet{Key: key})
	}
	return b
}
