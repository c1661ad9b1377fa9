// Package xray sends spans to AWS X-Ray, for a Lambda function, which has no collector beside it.
//
// It calls PutTraceSegments, because X-Ray's OTLP endpoint needs Transaction Search, a setting of
// the whole account.
package xray

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	api "github.com/aws/aws-sdk-go-v2/service/xray"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"ursula/infra/aws/awsconfig"
)

const (
	maxDocuments = 50                    // documents per call
	maxBackoff   = 10 * time.Millisecond // pause between attempts; a function stays awake for it
)

// Exporter is an exporter of spans.
type Exporter struct{ client *api.Client }

// Open returns an Exporter with the region and credentials of the environment. It sends no request.
func Open(ctx context.Context) (*Exporter, error) {
	settings, err := awsconfig.Load(ctx, "")
	if err != nil {
		return nil, fmt.Errorf("xray: %w", err)
	}
	return &Exporter{api.NewFromConfig(settings, func(o *api.Options) {
		o.Retryer = retry.AddWithMaxBackoffDelay(o.Retryer, maxBackoff)
	})}, nil
}

// ExportSpans implements sdktrace.SpanExporter. Without spans it still calls X-Ray, which shows
// whether that answers.
func (e *Exporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	if len(spans) == 0 {
		return e.put(ctx, nil)
	}
	var first error
	for some := range slices.Chunk(spans, maxDocuments) {
		first = cmp.Or(first, e.put(ctx, some))
	}
	return first
}

func (e *Exporter) put(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	documents := make([]string, len(spans))
	for i, s := range spans {
		document, err := json.Marshal(segmentOf(s))
		if err != nil {
			return err
		}
		documents[i] = string(document)
	}
	out, err := e.client.PutTraceSegments(ctx, &api.PutTraceSegmentsInput{TraceSegmentDocuments: documents})
	if err != nil {
		return err
	}
	if refused := out.UnprocessedTraceSegments; len(refused) > 0 {
		return fmt.Errorf("xray: %d segments were refused: %s: %s", len(refused), aws.ToString(refused[0].ErrorCode), aws.ToString(refused[0].Message))
	}
	return nil
}

// Shutdown implements sdktrace.SpanExporter. An Exporter holds no spans.
func (*Exporter) Shutdown(context.Context) error { return nil }
