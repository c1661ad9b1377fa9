// Package async is the interface between an event loop and the handlers that run on it.
//
// A request on a loop has three steps. The handler prepares it, submits it together with the other
// requests of that loop iteration, and responds once it has completed. All three run on the loop's
// goroutine, and none may block.
//
// A handler may decline any request. The server then passes it to the ordinary http.Handler, on a
// goroutine.
package async

import "net/http"

// Handler serves the requests of one event loop.
type Handler interface {
	// Prepare validates and authorizes a request. If it returns nil, it has declined the request,
	// and has changed nothing but the response's header. Otherwise the request takes effect after
	// the next Submit.
	Prepare(response http.Header, r Request) Responder
	// Submit starts the requests that were prepared since its last call.
	Submit()
}

// Request is a request that has arrived in full.
type Request struct {
	HTTP *http.Request // valid until Respond returns; its Body is not set
	Body []byte        // valid until Prepare returns

	// Pipelined means that the request has the same connection and path as the one that was
	// prepared before it, in the same loop iteration. It must take effect after that one.
	Pipelined bool

	Completion Completion
}

// Completion notifies the event loop that a request's result is ready.
type Completion interface {
	// Complete schedules a call of Respond on the loop. The handler calls it once, from any
	// goroutine. It does not block.
	Complete()
}

// Responder is a request that a Handler has prepared.
type Responder interface {
	// Respond writes the response, and releases what the request holds. It is called even if the
	// client has left.
	Respond(w http.ResponseWriter)
}
