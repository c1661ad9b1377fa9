package rpc

import (
	"context"
	"encoding/json"
	"errors"
)

var (
	// ErrUnreachable means that a request was not carried out, and will not be. After any other
	// error it may have been.
	ErrUnreachable = errors.New("node cannot be reached")
	// ErrBusy is wrapped together with ErrUnreachable if a request was rejected for lack of
	// capacity. It implies nothing about the peer's health, or about who leads.
	ErrBusy = errors.New("peer is busy")
	// ErrStarting is the answer of a node that cannot serve a call yet. Only its text reaches the
	// caller.
	ErrStarting = errors.New("node is starting")
)

// Caller sends calls to nodes. It is safe for concurrent use.
type Caller interface {
	// Call sends the parts of a payload, which it does not keep, and returns the answer, which
	// belongs to the caller.
	Call(ctx context.Context, peer string, m Method, payload ...[]byte) ([]byte, error)
	// CallUntil is Call, but may end sooner.
	CallUntil(ctx context.Context, u Until, peer string, m Method, payload ...[]byte) ([]byte, error)
	// Notify sends a message without waiting, and reports whether it was queued. It may still be
	// lost.
	Notify(peer string, m Method, payload []byte) bool
}

// Starter sends asynchronous calls. It is safe for concurrent use.
type Starter interface {
	// Start queues a call without blocking, and returns the outbox that the caller must flush. It
	// does not keep the payload. After an error nothing was queued, and the receiver is not called.
	//
	// The method's handler must return an error only before it has acted, because the receiver gets
	// ErrUnreachable for it.
	Start(u Until, peer string, m Method, payload []byte, to Receiver) (Outbox, error)
}

// Receiver gets the outcome of a call that was started.
type Receiver interface {
	// Receive is called once, and must not block. It owns the answer.
	Receive(answer []byte, err error)
}

// Outbox holds the queued calls to a peer.
type Outbox interface {
	// Flush sends all of them with one write, if there are any. It does not block.
	Flush()
}

// Until holds the options that shorten a call's wait. The zero value gives the behaviour of Call.
type Until struct {
	// Over, when closed, cancels the call with ErrUnreachable, unless the request has been sent.
	Cancel <-chan struct{}
	// Retryable means that the caller can retry the call. It is then canceled even after it was
	// sent, unless the answer is about to arrive.
	Retryable bool
	// Priority marks a call as internal although its method is ForClients, so that it does not
	// queue behind client requests.
	Priority bool
}

// Handler answers a call on a goroutine of its own. It owns the payload. The context is canceled
// when the caller gives up or its connection closes, and the handler returns soon after that. The
// text of an error reaches the caller.
type Handler func(ctx context.Context, from string, payload []byte) ([]byte, error)

// Mux passes incoming calls to their handlers. Handle may be called at any time.
type Mux interface {
	Handle(Method, Handler)
}

// JSON is a method whose request and answer are JSON. The package that owns the call declares it
// once, so that both ends agree on the types:
//
//	const count = rpc.JSON[Totals, Usage](rpc.Count)
type JSON[Request, Answer any] Method

// None stands for an empty request or answer.
type None struct{}

// Ask calls the method on a peer.
func (m JSON[Request, Answer]) Ask(ctx context.Context, c Caller, peer string, request Request) (answer Answer, err error) {
	payload, err := encode(request)
	if err == nil {
		payload, err = c.Call(ctx, peer, Method(m), payload)
	}
	if err != nil {
		return answer, err
	}
	return decode[Answer](payload)
}

// Handle has f answer the method.
func (m JSON[Request, Answer]) Handle(mux Mux, f func(ctx context.Context, from string, request Request) (Answer, error)) {
	mux.Handle(Method(m), func(ctx context.Context, from string, payload []byte) ([]byte, error) {
		request, err := decode[Request](payload)
		if err != nil {
			return nil, err
		}
		answer, err := f(ctx, from, request)
		if err != nil {
			return nil, err
		}
		return encode(answer)
	})
}

func encode(v any) ([]byte, error) {
	if _, empty := v.(None); empty {
		return nil, nil
	}
	return json.Marshal(v)
}

func decode[T any](payload []byte) (v T, err error) {
	if _, empty := any(v).(None); !empty {
		err = json.Unmarshal(payload, &v)
	}
	return v, err
}
