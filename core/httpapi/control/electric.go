package control

import (
	"errors"
	"net/http"
	"strings"

	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

var errNeedsOffsets = errors.New("the description is that of Electric's agent runtime, which needs a bucket with the setting " +
	"message_offsets: run ursula ctl bucket set BUCKET message_offsets=true")

// checkAgents refuses a subscription of Electric's agent runtime in a bucket without the setting
// message_offsets, where each wake would run an agent's old messages again.
func (h *handler) checkAgents(r *http.Request, config wake.Config) error {
	if !isOfAgents(config) {
		return nil
	}
	name, err := stream.MakeName(bucketOf(r), config.Streams[0])
	if err != nil {
		return nil // Create refuses the name
	}
	settings, err := h.options.Settings.Find(r.Context(), name)
	if err == nil && !bool(settings.MessageOffsets) {
		return errNeedsOffsets
	}
	return err
}

// isOfAgents reports whether a subscription is one that agents-server creates for the stream of an
// agent.
func isOfAgents(config wake.Config) bool {
	return len(config.Streams) > 0 &&
		(strings.HasPrefix(config.Description, "Electric Agents webhook ") || strings.HasPrefix(config.Description, "Electric Agents runner "))
}
