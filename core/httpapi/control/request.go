package control

import (
	"bytes"
	jsonv1 "encoding/json"
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"

	"ursula/core/subscription/wake"
)

// MaxStreams is how many streams one request may add to a subscription.
const MaxStreams = 1000

// createRequest is the body of the PUT that creates a subscription (PROTOCOL.md 6.2).
type createRequest struct {
	Type    string   `json:"type"`
	Pattern string   `json:"pattern"`
	Streams []string `json:"streams"`
	Webhook *struct {
		URL string `json:"url"`
	} `json:"webhook"`
	WakeStream  string  `json:"wake_stream"`
	LeaseTTL    *int64  `json:"lease_ttl_ms"`
	Description string  `json:"description"`
	Start       *string `json:"start"`
}

// The values of createRequest.Start.
const (
	startBeginning = "beginning"
	startTail      = "tail"
)

func (c createRequest) config() (wake.Config, error) {
	config := wake.Config{
		Type:        wake.Kind(c.Type),
		Pattern:     c.Pattern,
		Streams:     c.Streams,
		WakeStream:  c.WakeStream,
		LeaseTTL:    wake.DefaultLeaseTTL,
		Description: c.Description,
	}
	if c.Webhook != nil {
		config.WebhookURL = c.Webhook.URL
	}
	if c.LeaseTTL != nil {
		config.LeaseTTL = *c.LeaseTTL
		if config.LeaseTTL == 0 { // an absent field gets the default, but an explicit 0 is invalid
			return config, fmt.Errorf("%w: lease_ttl_ms must not be 0", wake.ErrInvalid)
		}
	}
	if c.Start != nil {
		config.FromBeginning = *c.Start == startBeginning
		if !config.FromBeginning && *c.Start != startTail {
			return config, fmt.Errorf("%w: start must be %q or %q", wake.ErrInvalid, startBeginning, startTail)
		}
	}
	if err := tooMany(c.Streams); err != nil {
		return config, err
	}
	return config.Normalise()
}

// streamsRequest is the body of a request that adds streams to a subscription by name.
type streamsRequest struct {
	Streams []string `json:"streams"`
}

func (s streamsRequest) check() error {
	if len(s.Streams) == 0 {
		return fmt.Errorf("%w: streams must be a non-empty array of paths", wake.ErrInvalid)
	}
	return tooMany(s.Streams)
}

func tooMany(streams []string) error {
	if len(streams) > MaxStreams {
		return fmt.Errorf("%w: %d, at most %d", errTooMany, len(streams), MaxStreams)
	}
	return nil
}

type claimRequest struct {
	Worker   string `json:"worker"`
	LeaseTTL *int64 `json:"lease_ttl_ms"`
	Closes   bool   `json:"report_closes"`
	WakeID   string `json:"wake_id"`
}

// readJSON reads a body that is one JSON object without unknown fields. httpapi.Handler bounds its
// size, and has checked that it is UTF-8.
func readJSON(r *http.Request, into any) error {
	raw, err := io.ReadAll(r.Body)
	if err != nil {
		return fmt.Errorf("%w: %w", errBody, err)
	}
	if !bytes.HasPrefix(bytes.TrimLeft(raw, " \t\r\n"), []byte("{")) {
		return errBody
	}
	if err := json.Unmarshal(raw, into, jsonv1.DefaultOptionsV1(), json.RejectUnknownMembers(true)); err != nil {
		return fmt.Errorf("%w: %.200v", errBody, err)
	}
	return nil
}
