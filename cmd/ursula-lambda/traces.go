package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"

	"github.com/aws/aws-lambda-go/events"
	"github.com/aws/aws-lambda-go/lambdacontext"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/observe"
	"ursula/edge/lambda"
	"ursula/infra/otel/tracing"
	"ursula/infra/otel/xray"
)

// openTraces returns nil if nothing is traced.
func openTraces(ctx context.Context, c config.Config, log *slog.Logger) (_ *tracing.Function, err error) {
	o := observe.Traces(c)
	o.Service, o.Instance = "ursula-lambda", lambdacontext.LogStreamName
	if c.Traces.XRay {
		if o.Exporter, err = xray.Open(ctx); err != nil {
			return nil, err
		}
	}
	return tracing.OpenFunction(o, observe.Routes(), log)
}

// traced returns a handler of events that traces h, and sends the spans after each response. The
// runtime closes a response once Lambda has all of it, and Lambda suspends the process only when it
// then asks for the next event.
func traced(h *lambda.Handler, traces *tracing.Function) func(context.Context, json.RawMessage) (any, error) {
	if traces == nil {
		return h.Handle
	}
	h.Balancer, h.URL = traces.Handler(h.Balancer), traces.Handler(h.URL)
	return func(ctx context.Context, event json.RawMessage) (any, error) {
		response, err := h.Handle(ctx, event)
		if err != nil {
			return nil, err
		}
		if stream, ok := response.(*events.LambdaFunctionURLStreamingResponse); ok {
			stream.Body = flushOnClose{stream.Body, traces}
			return stream, nil
		}
		var text bytes.Buffer
		encoder := json.NewEncoder(&text)
		encoder.SetEscapeHTML(false) // like the runtime: the size is limited
		return flushOnClose{&text, traces}, encoder.Encode(response)
	}
}

// flushOnClose is a response that sends the spans when it is closed. The runtime sends a reader as
// it is only if it has no exported fields.
type flushOnClose struct {
	body   io.Reader
	traces *tracing.Function
}

// Read implements io.Reader.
func (s flushOnClose) Read(p []byte) (int, error) { return s.body.Read(p) }

// Close implements io.Closer.
func (s flushOnClose) Close() error {
	defer s.traces.Settle()
	if body, ok := s.body.(io.Closer); ok {
		return body.Close()
	}
	return nil
}
