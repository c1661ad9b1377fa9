package wire

import (
	"context"
	"net/http"
	"net/url"
)

// Channel returns the target of a stream's awareness channel.
func Channel(stream, channel string) string { return stream + "?" + channelQuery(channel) }

func channelQuery(channel string) string { return "awareness=" + url.QueryEscape(channel) }

// Announce posts a message to an awareness channel.
func (c *Client) Announce(ctx context.Context, stream, channel string, message []byte) (Reply, error) {
	return c.Do(ctx, http.MethodPost, Channel(stream, channel), message)
}

// FollowChannel is Follow for an awareness channel.
func (c *Client) FollowChannel(ctx context.Context, stream, channel, offset string) (*Tail, error) {
	return c.Follow(ctx, stream, offset+"&"+channelQuery(channel))
}
