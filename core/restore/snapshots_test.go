package restore_test

import (
	"fmt"
	"strings"

	"ursula/core/cold/manifest"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
)

// cut publishes a snapshot of a stream, and may delete what lies before.
func (l *life) cut() {
	name, s := l.pick()
	if s == nil {
		return
	}
	info, err := l.node.Head(l.t.Context(), name)
	if err != nil {
		l.t.Errorf("head of %s: %v", name, err)
		return
	}
	at := uint64(len(s.content(l.random.IntN(len(s.records) + 1))))
	if at < info.First || info.Snapshot != nil && at <= info.Snapshot.At {
		return
	}
	content := stateAt(at)
	p := &stream.Published{At: at, ContentType: "text/plain", Digest: fmt.Sprint(at), Size: uint64(len(content))}
	steps := []*stream.Command{
		{Op: stream.OpPublish, Name: name, ID: info.ID, Data: []byte(content), Snapshot: p}, {Op: stream.OpTrim, Name: name, ID: info.ID, Position: at},
	}
	for _, c := range steps[:1+l.random.IntN(2)] {
		if _, err := l.node.Change(l.t.Context(), c); l.damaged && manifest.IsLost(err) {
			return // the byte before the position is lost
		} else if err != nil {
			l.t.Errorf("cut %s at %d, operation %d: %v", name, at, c.Op, err)
		}
	}
	l.cuts++
}

// stateAt is the snapshot of any stream at an offset.
func stateAt(at uint64) string { return strings.Repeat(fmt.Sprintln(at), 500) }

// checkSnapshot reads the snapshot of a stream. There must be one if the stream lacks its
// beginning, unless a restore has cut that off.
func (l *life) checkSnapshot(info *stream.Info) error {
	p := info.Snapshot
	switch {
	case p == nil && info.First == l.streams[info.Name].first:
		return nil
	case p == nil || p.At < info.First:
		return fmt.Errorf("%s begins at %d, and its snapshot is %+v", info.Name, info.First, p)
	}
	page, err := l.node.Read(l.t.Context(), info.Name.Snapshot(), store.ReadRequest{Max: stream.MaxOffset})
	if err != nil {
		return fmt.Errorf("snapshot of %s: %w", info.Name, err)
	}
	content, err := storetest.ReadPage(l.t.Context(), page)
	if err == nil && string(content) != stateAt(p.At) {
		err = fmt.Errorf("snapshot of %s at %d is %.30q", info.Name, p.At, content)
	}
	return err
}
