package otel

import (
	"context"
	"log/slog"
	"net/url"
	"os"
	"strings"

	"github.com/go-logr/logr"
	global "go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/trace"

	"ursula/core/base/redact"
)

// Logs returns a handler that names the trace in the records of a request that is
// traced.
func Logs(to slog.Handler) slog.Handler { return logs{to} }

type logs struct{ slog.Handler }

// Handle implements slog.Handler.
func (l logs) Handle(ctx context.Context, r slog.Record) error {
	if c := trace.SpanContextFromContext(ctx); c.IsSampled() {
		r = r.Clone()
		r.AddAttrs(slog.String("trace_id", c.TraceID().String()), slog.String("span_id", c.SpanID().String()))
	}
	return l.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (l logs) WithAttrs(attrs []slog.Attr) slog.Handler { return logs{l.Handler.WithAttrs(attrs)} }

// WithGroup implements slog.Handler.
func (l logs) WithGroup(name string) slog.Handler { return logs{l.Handler.WithGroup(name)} }

// routeSDKLog sends the SDK's own errors to log. By default it writes them to standard error together
// with the input that it could not parse, such as a header with a credential. The SDK has one logger for
// the whole process.
func routeSDKLog(log *slog.Logger) { global.SetLogger(logr.New(sdkLog{log})) }

// sdkLog is a logr.LogSink that records errors without their input.
type sdkLog struct{ log *slog.Logger }

// Error implements logr.LogSink, as the other methods do.
func (s sdkLog) Error(err error, step string, _ ...any) {
	switch {
	case strings.Contains(step, "header"):
		s.log.Warn("ignored an entry of OTEL_EXPORTER_OTLP_HEADERS or its variant for one signal: write name=value,name=value, with percent-encoded values")
	case strings.Contains(step, "tls"):
		s.log.Warn("ignored a TLS setting of the OTLP exporter", "step", step, "error", err)
	default:
		s.log.Warn("ignored an invalid OTEL_* variable", "step", step)
	}
}

func (sdkLog) Init(logr.RuntimeInfo)            {}
func (sdkLog) Enabled(int) bool                 { return false }
func (sdkLog) Info(int, string, ...any)         {}
func (s sdkLog) WithValues(...any) logr.LogSink { return s }
func (s sdkLog) WithName(string) logr.LogSink   { return s }

// minSecret is the length from which a word of a header's value is taken for a credential.
const minSecret = 8

// exportFailure returns the text of an exporter's error without the values of its headers. The text
// contains the collector's response, which may repeat a credential that it refuses.
func exportFailure(err error) string {
	text := err.Error()
	for _, signal := range []string{"", "TRACES_", "METRICS_"} {
		for header := range strings.SplitSeq(os.Getenv("OTEL_EXPORTER_OTLP_"+signal+"HEADERS"), ",") {
			_, value, _ := strings.Cut(header, "=")
			value, _ = url.PathUnescape(value) // the SDK does not send an invalid one
			for word := range strings.FieldsSeq(value) {
				if len(word) >= minSecret {
					text = strings.ReplaceAll(text, word, redact.Mark)
				}
			}
		}
	}
	return text
}
