package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// A stopStage is a part's position in the order in which a server stops. The order is the same for
// every role, and after a failed start.
type stopStage int

const (
	stopPacing stopStage = iota
	stopPublicPort
	stopTelemetry // telemetry reads the parts below
	stopSubscriptionReloads
	stopSubscriptions
	stopWebhooks
	stopMemberLoops
	stopSecretLookup
	stopBackups
	stopBackupChecks
	stopScrub
	stopMonitor
	stopStores
	stopWatchdog
	stopNode
	stopLinks // links outlast the node, whose final checkpoint may need its peers
	// stopAdminPort follows stopLinks. Once both ports are closed, the next process may start on
	// the data directory.
	stopAdminPort
	stopHealthPort
	stopStages
)

// onStop sets a stop function that cannot fail.
func (s *Server) onStop(stage stopStage, stop func()) {
	s.stops[stage] = func() error { stop(); return nil }
}

// goUntil runs loop in a goroutine, which the given stage cancels and waits for.
func (s *Server) goUntil(stage stopStage, loop func(context.Context)) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { loop(ctx) })
	s.onStop(stage, func() { cancel(); running.Wait() })
}

// fail stops the server without a drain. Only the first few errors are kept.
func (s *Server) fail(err error) {
	select {
	case s.failed <- err:
	default:
	}
}

// drain refuses new connections, ends live readers cleanly and waits for the other requests. It
// answers no request with a refusal: a load balancer can retry a connection elsewhere, but not a
// request.
func (s *Server) drain() error {
	s.state.SetStopping()
	s.log.Info("draining", "timeout", s.config.DrainTimeout)
	ctx, cancel := context.WithTimeout(context.Background(), s.config.DrainTimeout)
	defer cancel()
	s.role.beginDrain(ctx)
	err := s.public.StopListening()
	s.handler.DismissAll()
	if err := errors.Join(err, s.public.Shutdown(ctx), s.handler.Drain(ctx)); err != nil {
		s.log.Warn("some requests did not finish in time", "error", err)
	}
	ctx, cancel = context.WithTimeout(ctx, traceFlushTimeout)
	defer cancel()
	if err := s.telemetry.Drain(ctx); err != nil {
		s.log.Warn("some spans were not sent in time", "error", err)
	}
	return nil
}

// traceFlushTimeout bounds how long a stopping server waits for a trace collector.
const traceFlushTimeout = 2 * time.Second

// close stops the parts that have started.
func (s *Server) close() error {
	s.state.SetClosing()
	var errs []error
	for _, stop := range s.stops {
		if stop != nil {
			errs = append(errs, stop())
		}
	}
	return errors.Join(errs...)
}

// checkpointTimeout returns the time that the final checkpoint gets.
func checkpointTimeout(drainTimeout time.Duration) time.Duration {
	return max(drainTimeout, 15*time.Second)
}

// abandonedStall is how long a disk operation must have stalled for an overdue shutdown to be
// abandoned.
const abandonedStall = 10 * time.Second

// closeOrAbandon is close, but does not wait for ever for a disk that hangs. Exiting then is a
// crash, and as safe.
func (s *Server) closeOrAbandon() error {
	closed := make(chan error, 1)
	go func() { closed <- s.close() }()
	for wait := checkpointTimeout(s.config.DrainTimeout); ; wait = time.Second {
		select {
		case err := <-closed:
			return err
		case <-time.After(wait):
		}
		if stall := s.disk.Stall(); stall >= abandonedStall {
			return fmt.Errorf("the shutdown is abandoned: the disk has stalled for %v", stall.Round(time.Second))
		}
	}
}
