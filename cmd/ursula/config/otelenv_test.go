package config

import (
	"fmt"
	"io"
	"net/url"
	"strings"
	"testing"
	"time"
)

func TestOTelVariables(t *testing.T) {
	const a, b = "http://127.0.0.1:1", "http://127.0.0.1:2"
	const endpoint = "EXPORTER_OTLP_ENDPOINT=" + a
	for _, c := range []struct {
		env, flags string // space-separated lists
		want       Traces
		warns      string // variables
	}{
		{endpoint + " SERVICE_NAME=s EXPORTER_OTLP_HEADERS=k=SECRET BSP_SCHEDULE_DELAY=", "", Traces{Endpoint: a, Sample: SampleAuto}, ""},
		{endpoint, "--otlp-endpoint=" + b, Traces{Endpoint: b, Sample: SampleAuto}, "EXPORTER_OTLP_ENDPOINT"},
		{endpoint, "--otlp-endpoint=", Traces{Sample: SampleAuto}, "EXPORTER_OTLP_ENDPOINT"},
		{endpoint + "?key=SECRET", "", Traces{Sample: SampleAuto}, "EXPORTER_OTLP_ENDPOINT"},
		{"EXPORTER_OTLP_ENDPOINT=http://u:SECRET@127.0.0.1:1", "", Traces{Endpoint: a, Sample: SampleAuto}, "EXPORTER_OTLP_ENDPOINT"},
		{endpoint + " EXPORTER_OTLP_PROTOCOL=grpc", "", Traces{Sample: SampleAuto}, "EXPORTER_OTLP_ENDPOINT EXPORTER_OTLP_PROTOCOL"},
		{"EXPORTER_OTLP_TRACES_ENDPOINT=" + a + " EXPORTER_OTLP_METRICS_ENDPOINT=" + b, "",
			Traces{TracesURL: a, MetricsURL: b, Sample: SampleAuto, Metrics: time.Minute}, ""},

		{endpoint + " SDK_DISABLED=TRUE", "", Traces{NoTraces: true, Sample: SampleAuto}, ""},
		{"SDK_DISABLED=true", "--otlp-metrics=5s --otlp-endpoint=" + b, Traces{Endpoint: b, Sample: SampleAuto, Metrics: 5 * time.Second}, "SDK_DISABLED"},
		{"TRACES_EXPORTER=none", "--otlp-endpoint=" + b, Traces{Endpoint: b, Sample: SampleAuto}, "TRACES_EXPORTER"},
		{endpoint + " SDK_DISABLED=1", "", Traces{Endpoint: a, Sample: SampleAuto}, "SDK_DISABLED"},

		{endpoint + " TRACES_SAMPLER=parentbased_traceidratio TRACES_SAMPLER_ARG=0.25", "", Traces{Endpoint: a, Sample: 0.25}, ""},
		{endpoint + " TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=2", "", Traces{Endpoint: a, Sample: 1, IgnoreParent: true}, "TRACES_SAMPLER_ARG"},
		{endpoint + " TRACES_SAMPLER=always_off", "", Traces{Endpoint: a, IgnoreParent: true}, ""},
		{endpoint + " TRACES_SAMPLER=always_on", "--trace-sample=0.01", Traces{Endpoint: a, Sample: 0.01}, "TRACES_SAMPLER"},
		{endpoint, "--trace-sample=0.01", Traces{Endpoint: a, Sample: 0.01}, ""},
		{endpoint + " TRACES_SAMPLER=always_on", "--trace-sample=auto", Traces{Endpoint: a, Sample: SampleAuto}, "TRACES_SAMPLER"},
		{"TRACES_SAMPLER=xray TRACES_EXPORTER=zipkin", "", Traces{Sample: SampleAuto}, "TRACES_EXPORTER TRACES_SAMPLER"},

		{endpoint + " TRACES_EXPORTER=none METRICS_EXPORTER=otlp", "", Traces{Endpoint: a, NoTraces: true, Sample: SampleAuto, Metrics: time.Minute}, ""},
		{endpoint + " METRIC_EXPORT_INTERVAL=5000", "", Traces{Endpoint: a, Sample: SampleAuto, Metrics: 5 * time.Second}, ""},
		{endpoint + " METRICS_EXPORTER=none", "--otlp-metrics=2s", Traces{Endpoint: a, Sample: SampleAuto, Metrics: 2 * time.Second}, "METRICS_EXPORTER"},
		{"METRIC_EXPORT_INTERVAL=5000", "", Traces{Sample: SampleAuto}, "METRIC_EXPORT_INTERVAL"},

		{"EXPORTER_OTLP_TIMEOUT=5s PROPAGATORS=b3 BSP_MAX_QUEUE_SIZE=1", "", Traces{Sample: SampleAuto}, "EXPORTER_OTLP_TIMEOUT PROPAGATORS BSP_MAX_QUEUE_SIZE"},
	} {
		t.Run("", func(t *testing.T) {
			for entry := range strings.FieldsSeq(c.env) {
				name, value, _ := strings.Cut(entry, "=")
				t.Setenv("OTEL_"+name, value)
			}
			l := mustLoad(t, strings.Fields(c.flags)...)
			var warned []string
			for _, w := range l.Warnings {
				warned = append(warned, strings.TrimPrefix(strings.TrimSuffix(strings.Fields(w)[0], ":"), "OTEL_"))
			}
			if l.Config.Traces != c.want || strings.Join(warned, " ") != c.warns || strings.Contains(fmt.Sprint(l.Warnings, l.TOML()), "SECRET") {
				t.Errorf("%s %s:\n got %+v %q\nwant %+v", c.env, c.flags, l.Config.Traces, l.Warnings, c.want)
			}
		})
	}
}

func TestURLsInErrorsAndLogsHaveNoSecrets(t *testing.T) {
	const target = "https://ann:SECRET@example.com/a?key=SECRET"
	if _, err := load(t, "--otlp-endpoint="+target); err == nil || strings.Contains(err.Error(), "SECRET") {
		t.Error(err)
	}
	for _, format := range []LogFormat{"text", LogJSON} {
		var out strings.Builder
		failed := fmt.Errorf("fetch: %w", &url.Error{Op: "Get", URL: target, Err: io.EOF})
		Log{Format: format}.Logger(&out).With("url", target).Warn("cannot reach "+target, "error", failed)
		if strings.Contains(out.String(), "SECRET") || strings.Count(out.String(), "example.com/a") != 3 {
			t.Error(out.String())
		}
	}
}
