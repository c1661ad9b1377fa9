package sse

import (
	"strings"

	"ursula/core/stream"
)

// A browser's EventSource reconnects by itself to the URL that it began with. It waits
// for the milliseconds of the last retry field, and sends the last id as Last-Event-ID.
const (
	// First precedes the first event of a connection. The wait applies if the connection
	// breaks, as when the node dies.
	First = "retry:1000\n"
	// Last begins the last block of a connection that the server ends.
	Last = "retry:100\n"
	// Later is a complete response that makes an EventSource reconnect.
	Later = First + "\n"
)

// stillOpen ends the ids of readers that do not know whether the stream ends there.
const stillOpen = ":open"

// AppendOpenID appends a block without an event, as a heartbeat. Its id tells the
// server at a reconnect that the EventSource does not know of a closure yet.
func AppendOpenID(dst []byte, next stream.Offset) []byte {
	return appendID(dst, next, stillOpen+"\n\n")
}

func appendID(dst []byte, next stream.Offset, end string) []byte {
	dst = append(dst, "id:"...)
	dst = next.AppendTo(dst)
	return append(dst, end...)
}

// ParseID returns the offset in a Last-Event-ID, and whether the reader still has to learn
// that the stream ends there.
func ParseID(id string) (next stream.Offset, open bool, err error) {
	token, open := strings.CutSuffix(id, stillOpen)
	next, err = stream.ParseOffset(token)
	return next, open, err
}
