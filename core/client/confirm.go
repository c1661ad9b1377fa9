package client

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// A proxy may answer in the server's place with status 2xx, for example with a maintenance page.
// The functions of this file recognise the server's answers by the least that the protocol requires
// of them.

// hasOffset recognises the answers to creates, appends, closes, reads and HEAD.
func hasOffset(r *http.Response) bool { return nextOffset(r.Header) != "" }

// acknowledges recognises the response to a producer's append. For a duplicate it need not have an
// offset.
func acknowledges(r *http.Response) bool {
	return hasOffset(r) || r.Header.Get(headerProducerSeq) != "" || r.Header.Get(headerEpoch) != ""
}

// noContent recognises the answers to deletes, and to the PUT of a stream's extension.
func noContent(r *http.Response) bool { return r.StatusCode == http.StatusNoContent || hasOffset(r) }

func isCreated(r *http.Response) bool { return r.StatusCode == http.StatusCreated }

func isEventStream(r *http.Response) bool {
	return strings.HasPrefix(r.Header.Get(headerContentType), "text/event-stream")
}

// objectWith recognises a JSON object that has at least one of these members.
func objectWith(names ...string) func([]byte) bool {
	return func(text []byte) bool {
		var members map[string]json.RawMessage
		return json.Unmarshal(text, &members) == nil && slices.ContainsFunc(names, func(name string) bool { return members[name] != nil })
	}
}

// arrayOf recognises a JSON array of n elements.
func arrayOf(n int) func([]byte) bool {
	return func(text []byte) bool {
		var elements []json.RawMessage
		return json.Unmarshal(text, &elements) == nil && len(elements) == n
	}
}

// emptyOrWith is objectWith for an object whose members are all optional.
func emptyOrWith(names ...string) func([]byte) bool {
	return func(text []byte) bool {
		var members map[string]json.RawMessage
		return json.Unmarshal(text, &members) == nil && members != nil && (len(members) == 0 || objectWith(names...)(text))
	}
}

// unconfirmed returns the error for a 2xx response that is not the server's answer to r.
func (s *Stream) unconfirmed(r request, resp *http.Response) error {
	return fmt.Errorf("%s %s: status %d with content type %.100q: %w",
		r.op, s.url.Redacted(), resp.StatusCode, resp.Header.Get(headerContentType), ErrUnconfirmed)
}
