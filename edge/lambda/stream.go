package lambda

import (
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/aws/aws-lambda-go/events"

	"ursula/core/httpapi/problem"
)

// errBroken ends a response that its handler has broken off. Lambda then breaks the connection.
var errBroken = errors.New("the response cannot be completed")

// stream returns a response as soon as the handler has begun it. Its body follows.
//
// Package lambdaurl of aws-lambda-go does the same, but ends the process when a handler breaks off
// its response.
func (h *Handler) stream(ctx context.Context, e *events.LambdaFunctionURLRequest) *events.LambdaFunctionURLStreamingResponse {
	from, to := io.Pipe()
	w := &streamed{header: make(http.Header), body: to, begun: make(chan begin, 1)}
	go func() {
		r, err := ofURL(e).http(ctx)
		if err != nil {
			problem.Write(w, refused(err))
		}
		w.end(err != nil || h.serve(h.URL, w, r))
	}()
	head := <-w.begun
	return &events.LambdaFunctionURLStreamingResponse{StatusCode: head.status, Headers: head.headers, Body: from}
}

// begin is the beginning of a response.
type begin struct {
	status  int
	headers map[string]string
}

// streamed is a response that is read while it is written.
type streamed struct {
	header http.Header
	body   *io.PipeWriter
	begun  chan begin // gets one
	begins bool       // it has
}

// Header implements http.ResponseWriter.
func (s *streamed) Header() http.Header { return s.header }

// WriteHeader implements http.ResponseWriter.
func (s *streamed) WriteHeader(status int) {
	if s.begins {
		return
	}
	s.begins = true
	headers := single(s.header)
	delete(headers, "Content-Length") // Lambda would give it another name
	s.begun <- begin{status, headers}
}

// Write implements http.ResponseWriter.
func (s *streamed) Write(p []byte) (int, error) {
	s.WriteHeader(http.StatusOK)
	return s.body.Write(p)
}

// end ends the response, or breaks it off if the handler has not completed it.
func (s *streamed) end(whole bool) {
	switch {
	case whole:
		s.WriteHeader(http.StatusOK)
	case s.begins:
		_ = s.body.CloseWithError(errBroken)
	default:
		s.header = forPages(s.header)
		writeUnavailable(s)
	}
	_ = s.body.Close()
}
