package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"

	"ursula/cmd/ursula/config"
	"ursula/core/base/quantity"
	"ursula/core/httpapi/ports"
	"ursula/core/node"
	"ursula/core/subscription/webhook"
)

// otherDescriptors are reserved for the admin port, refused connections and other nodes.
const otherDescriptors = ports.ReservedDescriptors + 64

// webhooksWithin returns the limit on concurrent webhook requests for a file descriptor limit.
// Endpoints that have failed before get a separate limit of the same size.
func webhooksWithin(descriptors int) int { return min(max(descriptors/32, 4), 192) }

// defaultConnections returns the connections that the memory allows, or that max-waiters needs.
func (s *Server) defaultConnections() int {
	return int(min(max(s.budgets.Connections, int64(s.config.Limits.Waiters)*10/7), config.BudgetsFor(0).Connections))
}

// connectionLimit returns the limit on client connections: configured, or usual if that is 0,
// capped by the file descriptor limit.
func connectionLimit(configured, usual, openFiles int, log *slog.Logger) int {
	limit := connectionsWithin(openFiles, 0)
	if configured == 0 {
		return min(limit, usual)
	}
	if configured > limit {
		log.Warn("connections are limited by the number of files that the process may open",
			"max_connections", limit, "open_files", openFiles)
	}
	return min(configured, limit)
}

// maxConnections is the current connection limit. Open tables of the stream index hold descriptors,
// and their number grows with the groups and their idle streams, up to a limit. While memory is
// short, a new connection mostly has to replace another.
func (s *Server) maxConnections() int {
	if s.short() {
		return max(s.connections/16, 1)
	}
	return min(s.connections, connectionsWithin(s.env.OpenFiles, s.node.FurtherFiles()))
}

// waiters limits live readers, which hold a connection indefinitely, so that some are left for
// other clients.
func waiters(configured, connections int) int { return min(configured, max(connections*7/10, 1)) }

// connectionsWithin returns how many file descriptors are left for clients while the given number
// of further files is open (see node.Node.FurtherFiles). Clients always get at least a quarter.
func connectionsWithin(descriptors, files int) int {
	webhooks := 2*webhooksWithin(descriptors) + webhook.MaxIdle
	return max(descriptors-node.OpenFiles()-files-otherDescriptors-webhooks, descriptors/4, 1)
}

// maxReplicatedBody limits request bodies in a cluster. JSON can grow by 50% when it is stored, and
// an entry of more than 64 MiB would never reach a follower.
const maxReplicatedBody = 40 << 20

// maxBody is the longest request body that can be stored. It must fit under the hot
// budget's reject mark beside others: a longer body would be told to try again for ever.
func maxBody(c *config.Config, clustered bool, log *slog.Logger) int64 {
	limit := min(c.Limits.Body, hotWatermark(c, c.Hot.RejectAt)/2)
	if clustered {
		limit = min(limit, maxReplicatedBody)
	}
	if limit < c.Limits.Body {
		log.Warn("request bodies are limited by hot-bytes, or what nodes pass each other", "max_body", limit)
	}
	return limit
}

// maxBodySetBy names what has determined limit, a result of maxBody.
func maxBodySetBy(c *config.Config, limit int64) string {
	switch limit {
	case c.Limits.Body:
		return "--max-body"
	case hotWatermark(c, c.Hot.RejectAt) / 2:
		return "--hot-bytes"
	}
	return "a cluster"
}

// zeroCopyMemory is the memory from which responses may refer to the bytes of streams. A slow
// reader then keeps a whole append in memory after its eviction.
const zeroCopyMemory = 2 << 30

// fitMemory derives the budgets from the memory that the process may use.
func (s *Server) fitMemory() {
	s.config = s.config.FitMemory(s.env.Memory)
	s.budgets = s.config.Budgets()
	if warning := s.config.MemoryWarning(); warning != "" {
		s.log.Warn(warning)
	} else if s.env.ShortOfMemory != nil {
		// Settings that draw a warning could by themselves keep the process short of memory
		// forever.
		s.short = s.env.ShortOfMemory
	}
}

// shedConnections closes connections whenever the process is out of memory, until ctx ends. What an
// open connection holds besides bodies, such as headers, has no budget of its own.
func (s *Server) shedConnections(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.env.OutOfMemory:
		}
		if !s.short() {
			continue
		}
		if n := s.public.Shed(); n > 0 {
			s.log.Warn("closed connections of clients, because the server is out of memory", "connections", n)
		}
	}
}

// logBudgets logs what the server has chosen. The volume may have lowered some sizes.
func (s *Server) logBudgets(maxBody int64) {
	c, size := &s.config, func(n int64) string { return quantity.FormatSize(n >> 10 << 10) }
	if c.Memory == 0 {
		return
	}
	chosen := []any{
		"memory", size(c.Memory >> 20 << 20), "heap_limit", size(heapLimit(c.Memory) >> 20 << 20), "max_body", size(maxBody),
		"max_inflight_bytes", size(c.Limits.InflightBytes), "max_answer_bytes", size(c.Limits.AnswerBytes),
		"max_connections", s.connections, "max_waiters", waiters(c.Limits.Waiters, s.connections),
	}
	if !c.Edge() {
		chosen = append(chosen, "hot_bytes", size(c.Hot.Bytes), "segment_bytes", size(c.SegmentBytes), "cache_streams", c.Limits.CacheStreams)
	}
	s.log.Info("memory budgets", chosen...)
}

func (s *Server) nodeBudgets() node.Budgets {
	b, memory := &s.budgets, s.config.Memory
	if memory == 0 {
		return node.Budgets{}
	}
	return node.Budgets{
		Ceiling:      config.BudgetsFor(s.memoryLimit()).Heap,
		Replay:       max(b.Hot, s.config.Hot.Bytes),
		Reads:        b.Transit / 2,
		Streams:      b.Streams,
		LargeEntries: b.LargeEntries,
		Indexes:      b.Indexes,
		Object:       b.Object,
		Fold:         b.Fold,
		CopyPages:    memory < zeroCopyMemory,
		Short:        s.short,
	}
}

// memoryLimit returns the amount of memory at which the process is killed.
func (s *Server) memoryLimit() int64 { return cmp.Or(s.env.MemoryLimit, s.config.Memory) }

// waitingResponses returns httpapi.Options.Waiting.
func (s *Server) waitingResponses() int64 {
	if memory := s.config.Memory; memory == 0 || memory >= config.AmpleMemory {
		return 0
	}
	return 2 * s.config.Limits.AnswerBytes
}

// explainMemory adds advice to the error of a node whose data does not fit into its memory.
func (s *Server) explainMemory(err error) error {
	lack, ok := errors.AsType[*node.MemoryError](err)
	if !ok {
		return err
	}
	return fmt.Errorf("%w: the server has %s of memory, and needs up to %s for this data directory",
		err, quantity.FormatSize(s.memoryLimit()>>20<<20), quantity.FormatSize(config.MemoryFor(lack.Enough)))
}
