package state

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

// Links are the loaded links of a subscription, with their staged changes.
type Links struct {
	Staged   map[string]*wake.Link // nil drops the link; only the Machine changes the map
	stored   []wake.Link           // sorted by path
	complete bool                  // stored is loaded
	some     map[string]*wake.Link // loaded by their paths; nil for those that do not exist
	missed   bool                  // a rule needed a link that was not loaded
}

// LoadAll supplies all stored links, sorted by path.
func (l *Links) LoadAll(stored []wake.Link) { l.stored, l.complete = stored, true }

// Load supplies the stored link of a path, or nil if there is none.
func (l *Links) Load(path string, link *wake.Link) { l.some[path] = link }

// Loaded reports whether any links, and whether all, are loaded.
func (l *Links) Loaded() (some, all bool) { return l.complete || len(l.some) > 0, l.complete }

// Needs reports whether the link of a path has yet to be loaded.
func (l *Links) Needs(path string) bool {
	_, loaded := l.some[path]
	return !loaded && !l.complete
}

// Get returns one link with its staged change.
func (l *Links) Get(path string) (wake.Link, bool) {
	link, staged := l.Staged[path]
	if !staged {
		link = l.find(path)
	}
	if link == nil {
		return wake.Link{}, false
	}
	return *link, true
}

// find returns a link as it is stored, or nil.
func (l *Links) find(path string) *wake.Link {
	if !l.complete {
		l.missed = l.missed || l.Needs(path)
		return l.some[path]
	}
	if i, ok := slices.BinarySearchFunc(l.stored, wake.Link{Path: path}, byPath); ok {
		return &l.stored[i]
	}
	return nil
}

// All returns all links with their staged changes, sorted by path.
func (l *Links) All() []wake.Link {
	l.missed = l.missed || !l.complete
	if len(l.Staged) == 0 {
		return l.stored
	}
	links := slices.DeleteFunc(slices.Clone(l.stored), func(link wake.Link) bool {
		_, is := l.Staged[link.Path]
		return is
	})
	for _, staged := range l.Staged {
		if staged != nil {
			links = append(links, *staged)
		}
	}
	slices.SortFunc(links, byPath)
	return links
}

func byPath(a, b wake.Link) int { return strings.Compare(a.Path, b.Path) }

// StagedSince returns the streams whose staged links were not among the earlier ones.
func (l *Links) StagedSince(earlier map[string]*wake.Link) Dirty {
	in := Dirty{Paths: make(map[string]struct{})}
	for path, link := range l.Staged {
		if link != nil && earlier[path] == nil {
			in.Paths[path] = struct{}{}
		}
	}
	return in
}

// add stages a new link. It returns ErrLimit, wrapped, at a limit.
func (m *Machine) add(link wake.Link) (err error) {
	switch {
	case m.Deferring:
		err = ErrLimit
	case m.Head.Links >= m.node.MaxLinks:
		err = fmt.Errorf("%w: a subscription has at most %d streams, and this one would have more", ErrLimit, m.node.MaxLinks)
	case m.Head.Links > 0 || m.Requested:
		err = m.reserveLink(link)
	default:
		// A pattern's first link always fits into memory, so its streams can be worked off one by
		// one. But each may leave a mark, and those must not outgrow a checkpoint.
		err = m.node.Memory.CheckStored()
	}
	if err != nil {
		return err
	}
	m.Head.Links++
	m.put(link)
	return nil
}

// reserveLink reserves memory for a link. A subscription grows only while it is smaller than what
// is free, so small ones go on when large ones are refused.
func (m *Machine) reserveLink(link wake.Link) error {
	link.Since = 1 // it has this size while it is pending
	bytes := stream.MetadataMemory(LinkKey(m.Head.ID, link.Path), link.Encode())
	return m.node.Memory.Reserve(bytes, bytes*int64(m.Head.Links))
}

// put stages a changed link.
func (m *Machine) put(link wake.Link) { m.Links.Staged[link.Path], m.Changed = &link, true }

// drop stages the removal of a link.
func (m *Machine) drop(path string) {
	m.Head.Links--
	m.Links.Staged[path], m.Changed = nil, true
}

// LinkExplicit links streams at their tails; those that do not exist yet are linked at their
// beginning. A stream that waits for its link by the pattern stays pending. It needs the links of
// paths, and the tails and marks of those without one.
func (m *Machine) LinkExplicit(paths []string) error {
	for _, path := range paths {
		if link, ok := m.Links.Get(path); ok {
			if !link.Explicit {
				link.Explicit = true
				if err := m.reserveLink(link); err != nil {
					return err
				}
			}
			m.put(link)
			continue
		}
		info, _ := m.tail(path)
		link := wake.LinkAtTail(path, true, info)
		if m.Head.Config.FromBeginning || m.Version != 0 && m.Head.Config.Selects(path) {
			link, _ = m.Marks.blocks.Link(path, info)
			link.Explicit = true
		}
		if err := m.add(link); err != nil {
			return err
		}
	}
	return nil
}

// Unlink removes an explicit link, which stays as a link by the pattern if that selects it. It then
// needs the tail if the link has no stream yet.
func (m *Machine) Unlink(link wake.Link) {
	stays := m.Head.Config.Selects(link.Path)
	if stays && link.Stream == 0 { // the stream may have been created during a wake
		_, stays = m.tail(link.Path)
	}
	link.Explicit = false
	if stays {
		m.put(link)
	} else {
		m.drop(link.Path)
	}
}

// LinkNew links those of the pattern's streams that have neither a link nor a mark. They are newer
// than the subscription, so all their bytes are pending. It returns those that exceed a limit. It
// needs the links and tails, and the marks of unlinked streams.
func (m *Machine) LinkNew(paths []string) (refused []string) {
	for _, path := range paths {
		info, exists := m.tail(path)
		if link, ok := m.Links.Get(path); ok {
			// The link of a predecessor stays for the holder of the lease, until the next check of
			// all links. But a concurrent change may have read the predecessor, and must not drop
			// the link, so force a commit that conflicts with it.
			m.Changed = m.Changed || exists && info.ID != link.Stream
		} else if link, needed := m.newLink(m.Marks.blocks, path, info); needed && errors.Is(m.add(link), ErrLimit) {
			refused = append(refused, path)
		}
	}
	return refused
}

// newLink is wake.Blocks.Link, but a stream also needs a link if only its close is pending.
func (m *Machine) newLink(marks wake.Blocks, path string, info stream.Info) (link wake.Link, needed bool) {
	link, needed = marks.Link(path, info)
	return link, needed || wake.View{Link: link, Info: info, Closes: m.Head.Closes}.Pending()
}

// Views returns links with their streams. It stages the changes of links whose streams were
// deleted, replaced or trimmed. No worker may have the lease, because it may have read what is
// trimmed now. While a webhook's request is repeated, an earlier one may have arrived. Its acks of
// streams that are gone need their links, which therefore stay.
func (m *Machine) Views(links []wake.Link) []wake.View {
	views := make([]wake.View, 0, len(links))
	for _, link := range links {
		look := m.view
		if m.Head.Deadline != 0 && link.Stream != 0 {
			look = m.follow
		}
		if view, ok := look(link); ok {
			views = append(views, m.skip(view))
		}
	}
	return views
}

// Pending yields the views of the links with work. Unless a worker has the lease, it stages the
// skipping of trimmed bytes.
func (m *Machine) Pending(links []wake.Link) iter.Seq[wake.View] {
	return func(yield func(wake.View) bool) {
		for _, link := range links {
			view, ok := m.view(link)
			if ok && m.Head.Deadline == 0 {
				view = m.skip(view)
			}
			if ok && view.Pending() && !yield(view) {
				return
			}
		}
	}
}

// skip stages the move of a cursor from which the stream cannot be read any more.
func (m *Machine) skip(view wake.View) wake.View {
	next, bytes := view.Skip()
	if bytes == 0 || m.node.Streams.ReplacesTrimmed(&view.Info) {
		return view
	}
	m.put(next.Link)
	m.Head.Skipped, m.Skipped = m.Head.Skipped+bytes, m.Skipped+bytes
	return next
}

// view stages the change of a link whose stream is gone or replaced; ok is false if it was dropped.
func (m *Machine) view(link wake.Link) (view wake.View, ok bool) {
	view, ok = m.follow(link)
	switch {
	case !ok:
		m.drop(link.Path)
	case view.Link != link:
		m.put(view.Link)
	default:
		return view, ok
	}
	m.countExpired(link)
	return view, ok
}

// follow is view, but stages nothing.
func (m *Machine) follow(link wake.Link) (view wake.View, ok bool) {
	info, exists := m.tail(link.Path)
	next, keep := link.Follow(info, exists, m.Head.Config.Selects(link.Path))
	if !exists {
		// Show a stream that ends at the cursor. It has no work, because nothing could acknowledge
		// any.
		info, next = stream.Info{ID: next.Acked.Incarnation, Tail: next.Acked.Position}, next.MoveTo(next.Acked)
		next.CloseAcked = link.CloseAcked
	}
	return wake.View{Link: next, Info: info, Closes: m.Head.Closes}, keep
}
