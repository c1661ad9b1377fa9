package observe

import (
	"cmp"
	"context"

	"ursula/cmd/ursula/config"
	"ursula/infra/aws/remotefile"
	"ursula/infra/aws/s3"
	"ursula/infra/otel/otlp"
	"ursula/infra/otel/tracing"
)

// Traces returns the options that a configuration asks for.
func Traces(c config.Config) tracing.Options {
	t, store := c.Traces, c.Cold.Store
	o := tracing.Options{
		Endpoint:     t.Endpoint,
		URL:          t.TracesURL,
		Off:          t.NoTraces,
		Instance:     c.Cluster.NodeID,
		Sample:       t.Sample,
		IgnoreParent: t.IgnoreParent,
		Ceiling:      t.Sample == config.SampleAuto,
	}
	if t.Secret != "" {
		o.Secret = otlp.Secret{Header: cmp.Or(t.SecretHeader, "Authorization"), Read: func(ctx context.Context) ([]byte, error) {
			return remotefile.Read(ctx, t.Secret, s3.Options{Endpoint: store.Endpoint, Region: store.Region, PathStyle: store.PathStyle})
		}}
	}
	return o
}
