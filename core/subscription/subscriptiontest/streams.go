// Package subscriptiontest has stand-ins for what a subscription.Manager needs,
// for tests: metadata entries and streams in memory, and an endpoint for webhooks.
// A World runs a manager on them, for the tests of packages subscription and state.
//
// The stand-ins keep the contracts of the ports, report appends to listeners the way a group does,
// and can be told to fail. Nothing here is for production.
package subscriptiontest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"ursula/core/feed"
	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/wake"
)

// Streams are streams of the built-in bucket in memory. An append of n bytes moves the tail by n.
// They may be used concurrently.
type Streams struct {
	faults
	mu        sync.Mutex
	lastID    uint64
	shown     int
	stamp     uint64 // stamp of the last change
	changed   map[stream.Name]uint64
	live      map[stream.Name]stream.Info
	messages  map[stream.Name][]string
	listeners []func([]stream.Event)
}

// NewStreams returns an empty Streams.
func NewStreams() *Streams {
	return &Streams{live: make(map[stream.Name]stream.Info), messages: make(map[stream.Name][]string), changed: make(map[stream.Name]uint64)}
}

// Listen reports every later change to listener.
func (s *Streams) Listen(listener func([]stream.Event)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listeners = append(s.listeners, listener)
}

// Feed returns a new feed of the streams' changes.
func (s *Streams) Feed() *feed.Feed {
	f := feed.New(feed.Options{})
	s.Listen(f.Publish)
	return f
}

// Create makes an empty stream.
func (s *Streams) Create(path string) {
	name := nameOf(path)
	s.mu.Lock()
	s.lastID += stream.MaxGroups
	info := stream.Info{Name: name, ID: s.lastID, ContentType: "application/json", JSON: true, Expiry: stream.Forever()}
	s.set(name, info)
	s.mu.Unlock()
	s.report(stream.Event{Name: name, ID: info.ID})
}

// Write appends a message to a stream, and creates it when there is none.
func (s *Streams) Write(path, message string) { s.write(nameOf(path), message) }

func (s *Streams) write(name stream.Name, message string) (end stream.Offset) {
	s.mu.Lock()
	info, ok := s.live[name]
	if !ok {
		s.lastID += stream.MaxGroups
		info = stream.Info{Name: name, ID: s.lastID, Expiry: stream.Forever()}
	}
	event := stream.Event{Name: name, ID: info.CurrentIncarnation(), From: info.Tail}
	info.Tail += uint64(len(message))
	event.To = info.Tail
	s.set(name, info)
	s.messages[name] = append(s.messages[name], message)
	s.mu.Unlock()
	s.report(event)
	return info.At(info.Tail)
}

// set stores the state of a stream. The caller holds s.mu.
func (s *Streams) set(name stream.Name, info stream.Info) {
	s.stamp++
	s.live[name], s.changed[name] = info, s.stamp
}

// Skip uses up incarnations, as so many other streams would.
func (s *Streams) Skip(count uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastID += count * stream.MaxGroups
}

// Close closes a stream.
func (s *Streams) Close(path string) { s.Change(path, func(info *stream.Info) { info.Closed = true }) }

// Change edits the state of a stream, for example as a trim or a restore does, and reports that.
func (s *Streams) Change(path string, edit func(*stream.Info)) {
	name := nameOf(path)
	s.mu.Lock()
	info := s.live[name]
	edit(&info)
	s.set(name, info)
	s.mu.Unlock()
	s.report(stream.Event{Name: name, ID: info.CurrentIncarnation(), From: info.Tail, To: info.Tail, Closed: info.Closed})
}

// Delete removes a stream.
func (s *Streams) Delete(path string) {
	name := nameOf(path)
	s.mu.Lock()
	info := s.live[name]
	delete(s.live, name)
	delete(s.messages, name)
	s.mu.Unlock()
	s.report(stream.Event{Name: name, ID: info.CurrentIncarnation(), Gone: true})
}

// Messages returns what a stream holds.
func (s *Streams) Messages(path string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.messages[nameOf(path)])
}

// Offset returns the token of a position in a stream.
func (s *Streams) Offset(path string, position uint64) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	info := s.live[nameOf(path)]
	return info.At(position).String()
}

// Shown returns how many streams were shown by Tails and List.
func (s *Streams) Shown() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shown
}

// Tails implements subscription.Streams.
func (s *Streams) Tails(_ context.Context, names []stream.Name) ([]stream.Info, error) {
	for _, name := range names {
		if err := s.fail("tail", name.Path()); err != nil {
			return nil, err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shown += len(names)
	infos := make([]stream.Info, 0, len(names))
	for _, name := range names {
		infos = append(infos, s.live[name])
	}
	return infos, nil
}

// listPage is the number of streams in one step of List.
const listPage = 512

// List implements subscription.Streams. All streams are in group 0.
func (s *Streams) List(_ context.Context, prefix string, from subscription.Cursor) (found []stream.Info, next subscription.Cursor, err error) {
	if err := s.fail("each", ""); err != nil {
		return nil, next, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	next = subscription.Cursor{After: from.After, Reached: from.Reached}
	if len(from.Groups) == 0 {
		from.Groups, next.Reached = []subscription.GroupCursor{{After: from.After[0]}}, wake.Stamps{0: s.stamp}
	}
	at := from.Groups[0]
	var names []stream.Name
	for name := range s.live {
		if strings.HasPrefix(string(name), prefix) && name >= at.First && s.changed[name] > at.After {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	if len(names) > listPage {
		names, next.Groups = names[:listPage], []subscription.GroupCursor{{First: names[listPage], After: at.After}}
	}
	for _, name := range names {
		found = append(found, s.live[name])
	}
	s.shown += len(found)
	return found, next, nil
}

// Check implements subscription.Streams.
func (s *Streams) Check(_ context.Context, name stream.Name, offset stream.Offset) error {
	if err := s.fail("check", name.Path()); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	info, exists := s.live[name]
	if !exists {
		return stream.ErrNotFound
	}
	if err := info.Check(offset); err != nil {
		return err
	}
	end := uint64(0)
	for _, message := range s.messages[name] {
		if end >= offset.Position {
			break
		}
		end += uint64(len(message))
	}
	if end != offset.Position {
		return fmt.Errorf("%w: %s", stream.ErrOffset, offset)
	}
	return nil
}

// ReplacesTrimmed implements subscription.Streams. It takes each stream with a snapshot for a Yjs
// document.
func (*Streams) ReplacesTrimmed(info *stream.Info) bool { return info.Snapshot != nil }

// Append implements subscription.Streams.
func (s *Streams) Append(ctx context.Context, name stream.Name, message []byte) (stream.Offset, error) {
	if err := s.fail("append", name.Path()); err != nil {
		return stream.Offset{}, err
	}
	infos, err := s.Tails(ctx, []stream.Name{name})
	switch {
	case err != nil || infos[0].Name == "":
		return stream.Offset{}, cmp.Or(err, stream.ErrNotFound)
	case infos[0].Closed:
		return stream.Offset{}, stream.ErrClosed
	case infos[0].ContentType != "" && !infos[0].JSON:
		return stream.Offset{}, stream.ErrContentType
	}
	return s.write(name, string(message)), nil
}

func (s *Streams) report(event stream.Event) {
	s.mu.Lock()
	listeners := s.listeners
	s.mu.Unlock()
	for _, listener := range listeners {
		listener([]stream.Event{event})
	}
}

// nameOf returns the name for a path in the built-in bucket, or for "/bucket/path".
func nameOf(path string) stream.Name {
	bucket := stream.DefaultBucket
	if name, found := strings.CutPrefix(path, "/"); found {
		bucket, path, _ = strings.Cut(name, "/")
	}
	name, err := stream.MakeName(bucket, path)
	if err != nil {
		panic("subscriptiontest: " + err.Error())
	}
	return name
}
