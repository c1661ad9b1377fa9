package lean

import "context"

// Shutdown stops accepting and closes each connection when it is idle. Responses under way
// announce the end. It returns when all connections are closed, or with ctx's error. It
// neither closes the fallback listener nor waits for the connections behind it.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop()
	select {
	case <-s.drain():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Close closes all connections at once, with requests under way. It returns the error of
// closing the listener.
func (s *Server) Close() error {
	err := s.stop()
	s.cancel()
	_ = s.fallback.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		_ = c.tcp.CloseNow()
	}
	return err
}

// stop closes the listener. Only the first call can fail.
func (s *Server) stop() error {
	if s.draining.Swap(true) {
		return nil
	}
	return s.listener.Close()
}

// drain closes idle connections and returns a channel that is closed without connections.
func (s *Server) drain() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.tcp.CloseIdle()
	}
	if s.empty == nil {
		s.empty = make(chan struct{})
	}
	empty := s.empty
	s.settle()
	return empty
}
