package otlp

import (
	"log/slog"
	"strings"

	"github.com/go-logr/logr"
	global "go.opentelemetry.io/otel"

	"ursula/core/base/redact"
)

// RouteSDKLog sends the SDK's own errors to log. By default it writes them to standard error
// together with the input that it could not parse, such as a header with a credential. The SDK has
// one logger for the whole process.
func RouteSDKLog(log *slog.Logger) { global.SetLogger(logr.New(sdkLog{log})) }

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

// Failure returns the text of an exporter's error without the values of its headers. The text
// contains the collector's response, which may repeat a credential that it refuses.
func Failure(err error) string {
	text := err.Error()
	for _, signal := range []Signal{Traces, Metrics} {
		for _, value := range envHeaders(signal) {
			text = without(text, value)
		}
	}
	return text
}

// without removes the credentials in a header's value from a text.
func without(text, value string) string {
	for word := range strings.FieldsSeq(value) {
		if len(word) >= minSecret {
			text = strings.ReplaceAll(text, word, redact.Mark)
		}
	}
	return text
}
