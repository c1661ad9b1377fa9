package feed

import "ursula/core/stream"

// notifier queues the streams of a shard that are watched now, or not any more, for Options.Watched. A name is in the queue once, and its state is read when its
// turn comes. The first goroutine that adds a name empties the queue, so calls are
// serial.
type notifier struct {
	names   []stream.Name            // in order
	waiting map[stream.Name]struct{} // the same
	busy    bool
}

// tell calls Options.Watched for name, or leaves that to the goroutine that is emptying the queue.
func (h *Hub) tell(s *shard, name stream.Name) {
	if h.opts.Watched == nil || !s.announce(name) {
		return
	}
	for {
		name, exists, ok := s.nextNews()
		if !ok {
			return
		}
		h.opts.Watched(name, exists)
	}
}

// announce queues name. It reports whether the caller must empty the queue.
func (s *shard) announce(name stream.Name) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := &s.notifier
	if h.waiting == nil {
		h.waiting = make(map[stream.Name]struct{})
	}
	if _, ok := h.waiting[name]; !ok {
		h.waiting[name] = struct{}{}
		h.names = append(h.names, name)
	}
	free := !h.busy
	h.busy = true
	return free
}

// nextNews takes the oldest name. If there is none, the caller's turn ends.
func (s *shard) nextNews() (name stream.Name, exists, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := &s.notifier
	if len(h.names) == 0 {
		h.names, h.busy = nil, false
		return "", false, false
	}
	name, h.names = h.names[0], h.names[1:]
	delete(h.waiting, name)
	_, exists = s.topics[name]
	return name, exists, true
}
