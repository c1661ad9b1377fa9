package matrix

import (
	"net/http"
	"slices"
)

// stream is the model of a JSON stream: everything that clients can observe.
type stream struct {
	exists   bool
	pinned   bool     // the stream was deleted, and a fork in its bucket still holds its name
	messages []string // messages from record 0 on, including those that were trimmed
	first    int      // the first retained record
	snapshot int      // the record at which the snapshot was taken; 0: there is none
	closed   bool
	title    string
}

// missing returns the status for a stream that does not exist.
func (s *stream) missing() int {
	if s.pinned {
		return http.StatusGone
	}
	return http.StatusNotFound
}

// retained returns the messages that can still be read.
func (s *stream) retained() []string { return s.messages[s.first:] }

// outcome is what a client sees of a request.
type outcome struct {
	Status   int
	Messages []string // messages of a successful read, or the body of another resource
	Retained bool     // the response must say where the retained messages begin
	Linked   *outcome // what following Link or Location gives
}

func status(code int) outcome { return outcome{Status: code} }

func content(messages ...string) outcome { return outcome{Status: http.StatusOK, Messages: messages} }

// readFrom is a read at an explicit position.
func (s *stream) readFrom(record int) outcome {
	if record < s.first {
		return outcome{Status: http.StatusGone, Linked: new(s.bootstrap())}
	}
	return content(s.messages[record:]...)
}

// readAll is a read at offset -1. Only a snapshot makes a trimmed stream refuse it: its messages
// are useless without it.
func (s *stream) readAll() outcome {
	if s.snapshot > 0 {
		return s.readFrom(0)
	}
	return outcome{Status: http.StatusOK, Messages: s.retained(), Retained: s.first > 0}
}

// bootstrap has the snapshot, or an empty part, and then each later message.
func (s *stream) bootstrap() outcome {
	parts := append([]string{""}, s.retained()...)
	if s.snapshot > 0 {
		parts = append([]string{snapshotBody}, s.messages[s.snapshot:]...)
	}
	return outcome{Status: http.StatusOK, Messages: parts, Retained: s.first > 0}
}

// append adds messages, and returns success unless the stream is closed.
func (s *stream) append(success int, messages ...string) outcome {
	if s.closed {
		return status(http.StatusConflict)
	}
	s.messages = slices.Concat(s.messages, messages)
	return status(success)
}

// fork returns a fork at the tail. It has a copy of the snapshot if the source was trimmed.
func (s *stream) fork() *stream {
	fork := &stream{exists: true, messages: s.messages, first: s.first}
	if s.first > 0 {
		fork.snapshot = s.snapshot
	}
	return fork
}

// right is a permission of the access policy.
type right string

const (
	mayRead   right = "read"
	mayAppend right = "append"
	mayCreate right = "create"
	mayDelete right = "delete"
	mayList   right = "list"
)

// object is what a right is needed for.
type object int

const (
	itself    object = iota // the stream of the case
	itsKey                  // transactions on its affinity key
	elsewhere               // other streams of the same tenant
)

// need is one question of a request to the access policy.
type need struct {
	right right
	on    object
}

// rights are what a credential permits.
type rights struct {
	anonymous bool
	tenant    bool    // all rights on all streams of the tenant
	stream    []right // rights on the test case's stream only
}

// refusal returns the status for the first need that is not met, or 0.
func (r rights) refusal(needs []need) int {
	for _, n := range needs {
		granted := n.on != elsewhere && slices.Contains(r.stream, n.right)
		switch {
		case r.tenant || granted:
		case r.anonymous:
			return http.StatusUnauthorized
		case n.right == mayCreate || n.right == mayList || n.on != elsewhere && len(r.stream) > 0:
			return http.StatusForbidden
		default:
			return http.StatusNotFound // the client may not know that the stream exists
		}
	}
	return 0
}

// predict returns the outcome of an operation, and the stream after it.
func predict(op *operation, who rights, s stream) (outcome, stream) {
	if refusal := who.refusal(op.needs); refusal != 0 {
		return status(refusal), s
	}
	if !s.exists && !op.withoutStream {
		return status(s.missing()), s
	}
	result := op.model(&s)
	return result, s
}
