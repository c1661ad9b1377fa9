package tracing

import (
	"context"
	"unicode/utf8"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/reflect/protoreflect"

	"ursula/infra/otel/otlp"
)

// repairingClient sends spans whatever text they contain.
type repairingClient struct{ otlptrace.Client }

// UploadTraces implements otlptrace.Client. A batch with invalid text fails before anything is
// sent, so valid batches need not be searched.
func (c repairingClient) UploadTraces(ctx context.Context, batch []*tracepb.ResourceSpans) error {
	err := c.Client.UploadTraces(ctx, batch)
	if err != nil && repair((&tracepb.TracesData{ResourceSpans: batch}).ProtoReflect()) {
		return c.Client.UploadTraces(ctx, batch)
	}
	return err
}

// repair replaces invalid bytes in all strings of a message, and reports whether there were any.
// OTLP has no map fields.
func repair(m protoreflect.Message) (changed bool) {
	visit := func(v protoreflect.Value, set func(protoreflect.Value)) {
		switch v := v.Interface().(type) {
		case protoreflect.Message:
			changed = repair(v) || changed
		case string:
			if !utf8.ValidString(v) {
				set(protoreflect.ValueOfString(otlp.ValidText(v)))
				changed = true
			}
		}
	}
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if !field.IsList() {
			visit(v, func(valid protoreflect.Value) { m.Set(field, valid) })
			return true
		}
		for i, list := 0, v.List(); i < list.Len(); i++ {
			visit(list.Get(i), func(valid protoreflect.Value) { list.Set(i, valid) })
		}
		return true
	})
	return changed
}
