package streamcmd

import (
	"bytes"
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/usage"
	"ursula/core/client"
	"ursula/core/client/seek"
	"ursula/core/stream"
)

// firstWindow is how many bytes before its tail a stream is first searched for its last lines.
const firstWindow = 64 << 10

// lastLines returns the last n lines of a stream, or its last n JSON messages as lines, and the
// offset after them. Ursula lets it start near the tail. Other servers send the whole stream. It
// warns if some of the lines have been trimmed.
func lastLines(cmd *cobra.Command, s *client.Stream, n int) ([]byte, client.Offset, error) {
	ctx := cmd.Context()
	info, err := s.Head(ctx)
	if err != nil || n == 0 {
		return nil, info.Next, err
	}
	for window := uint64(firstWindow); ; window *= 8 {
		from, enough, err := startNear(ctx, s, info, uint64(n), window)
		if err != nil {
			return nil, "", err
		}
		var kept bytes.Buffer
		write, dropped := writerFor(info), false
		for page, err := range s.Pages(ctx, from) {
			if err == nil {
				err = write(&kept, page.Data)
			}
			if err != nil {
				return nil, "", err
			}
			dropped, from = len(kept.Next(beforeLast(kept.Bytes(), n))) > 0 || dropped, page.Next
		}
		if !enough && !dropped {
			continue
		}
		// A trim may cut a line of text.
		whole := dropped || client.IsJSON(info.ContentType) && bytes.Count(kept.Bytes(), []byte("\n")) == n
		if first := retained(info); !whole && isTrimmed(ctx, s, first, from) {
			usage.Warn(cmd, trimmedBefore, first)
		}
		return kept.Bytes(), from, nil
	}
}

// retained returns the earliest offset that a stream has, or "" if the server does not say.
func retained(info client.Info) client.Offset {
	return client.Offset(info.Header.Get("Stream-Retained-Offset"))
}

// startNear returns an offset about window bytes before the tail. enough is true if no earlier one
// would help.
func startNear(ctx context.Context, s *client.Stream, info client.Info, n, window uint64) (from client.Offset, enough bool, err error) {
	first := retained(info)
	if first == "" {
		return client.Start, true, nil
	}
	if client.IsJSON(info.ContentType) {
		oldest, _ := strconv.ParseUint(info.Header.Get("Stream-Record-First"), 10, 64)
		// next is 0 without record numbers.
		next, _ := strconv.ParseUint(info.Header.Get("Stream-Record-Next"), 10, 64)
		if next-oldest > n {
			first, err = s.OffsetAfter(ctx, next-n-1)
		}
		return first, true, err
	}
	tail, err := stream.ParseOffset(string(info.Next))
	if err != nil || tail.Position <= seek.Position(string(first), string(info.Next))+window {
		return first, true, nil
	}
	return seek.RewindIn(ctx, s, info, info.Next, window), false, nil
}

// beforeLast returns the number of bytes before the last n lines of text.
func beforeLast(text []byte, n int) int {
	end := len(text)
	for ; n > 0 && end > 0; n-- {
		end = bytes.LastIndexByte(text[:end-1], '\n') + 1
	}
	return end
}
