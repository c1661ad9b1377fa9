// Package lambda plays AWS Lambda for the program ursula-lambda: its Runtime API, and what stands
// before a function, which turns requests into events and responses back.
//
// It goes by the documentation of AWS, and shares no code with the program or the library that the
// program uses.
package lambda

import (
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// timeout is that of a function's invocation.
const timeout = time.Minute

// invocation is an event on its way through a function.
type invocation struct {
	id     string
	event  []byte
	answer func(response *http.Request) // gets what the function posts
	done   chan struct{}                // closed after answer
	failed bool                         // the function has answered with an error
}

// Runtime is the Runtime API of one instance of a function, which gets one event after the other.
type Runtime struct {
	Ready   chan struct{} // closed when the function has started
	ready   sync.Once
	events  chan *invocation
	served  http.ServeMux
	present atomic.Pointer[invocation] // invocation in progress
	count   atomic.Int64
}

// NewRuntime returns a Runtime API.
func NewRuntime() *Runtime {
	r := &Runtime{Ready: make(chan struct{}), events: make(chan *invocation)}
	const root = "/2018-06-01/runtime/invocation/"
	r.served.HandleFunc("GET "+root+"next", r.next)
	r.served.HandleFunc("POST "+root+"{id}/response", r.response)
	r.served.HandleFunc("POST "+root+"{id}/error", r.failure)
	return r
}

// ServeHTTP serves the function.
func (r *Runtime) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	r.served.ServeHTTP(w, request)
}

func (r *Runtime) next(w http.ResponseWriter, request *http.Request) {
	r.ready.Do(func() { close(r.Ready) })
	var i *invocation
	select {
	case i = <-r.events:
		r.present.Store(i)
	case <-request.Context().Done():
		return
	}
	w.Header().Set("Lambda-Runtime-Aws-Request-Id", i.id)
	w.Header().Set("Lambda-Runtime-Deadline-Ms", strconv.FormatInt(time.Now().Add(timeout).UnixMilli(), 10))
	w.Header().Set("Lambda-Runtime-Invoked-Function-Arn", "arn:aws:lambda:eu-central-1:123456789012:function:ursula")
	_, _ = w.Write(i.event)
}

func (r *Runtime) response(w http.ResponseWriter, request *http.Request) {
	i := r.present.Load()
	if request.PathValue("id") != i.id {
		http.Error(w, "this is not the invocation under way", http.StatusBadRequest)
		return
	}
	i.answer(request)
	close(i.done)
	w.WriteHeader(http.StatusAccepted)
}

func (r *Runtime) failure(w http.ResponseWriter, _ *http.Request) {
	i := r.present.Load()
	i.failed = true
	close(i.done)
	w.WriteHeader(http.StatusAccepted)
}

// invoke has the function answer an event.
func (r *Runtime) invoke(event []byte, answer func(response *http.Request)) error {
	i := &invocation{id: strconv.FormatInt(r.count.Add(1), 10), event: event, answer: answer, done: make(chan struct{})}
	r.events <- i
	<-i.done
	if i.failed {
		return fmt.Errorf("the function fails for the event %s", event)
	}
	return nil
}
