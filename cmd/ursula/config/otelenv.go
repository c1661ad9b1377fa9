package config

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	otelExporter = "OTEL_EXPORTER_OTLP_"

	// otelMetricsInterval is the specification's default of OTEL_METRIC_EXPORT_INTERVAL.
	otelMetricsInterval = time.Minute
)

// otelEnv applies OpenTelemetry's standard variables. They rank below flags, URSULA_* variables and
// the file, and above the defaults. As the specification asks, an empty variable is unset and an
// invalid one is ignored with a warning. Warnings never repeat a value, which may be a credential.
type otelEnv struct {
	*Loaded
	unread map[string]string
}

// applyOTel applies the OTEL_* variables of an environment, and warns about those that have no
// effect.
func (l *Loaded) applyOTel(environ []string) {
	if l.origins["otlp-endpoint"] == "" { // this program exports nothing
		return
	}
	e := otelEnv{l, make(map[string]string)}
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		if value = strings.TrimSpace(value); strings.HasPrefix(name, "OTEL_") && value != "" {
			e.unread[name] = value
		}
	}
	t := &l.Config.Traces
	t.Endpoint = e.withoutUser("otlp-endpoint", t.Endpoint)
	if e.turnsOff("OTEL_SDK_DISABLED", "true", "false") {
		t.NoTraces, t.Metrics, l.origins["otlp-metrics"] = true, 0, "environment OTEL_SDK_DISABLED"
		return
	}
	e.traceExporter()
	e.endpoints()
	e.sampler()
	if !e.isLambda() {
		e.metrics()
	}
	e.checkRest()
}

// take returns the value of a variable, "" if it is unset.
func (e otelEnv) take(name string) string {
	defer delete(e.unread, name)
	return e.unread[name]
}

// oneOf returns the value of a variable in lower case, or "" if it is none of the supported ones.
func (e otelEnv) oneOf(name string, supported ...string) string {
	value := strings.ToLower(e.take(name))
	if value != "" && !slices.Contains(supported, value) {
		e.warn("%s is ignored: the supported values are %s", name, strings.Join(supported, ", "))
		return ""
	}
	return value
}

// integer returns the value of a variable, and false if it is unset or below least.
func (e otelEnv) integer(name string, least int64) (int64, bool) {
	value := e.take(name)
	n, err := strconv.ParseInt(value, 10, 32)
	ok := err == nil && n >= least
	if !ok && value != "" {
		e.warn("%s is ignored: it must be an integer of at least %d", name, least)
	}
	return n, ok
}

// overridden reports, with a warning, whether a setting that a variable would change was given.
func (e otelEnv) overridden(name, setting string) bool {
	from := e.origins[setting]
	if from == "default" {
		return false
	}
	e.warn("%s is ignored: %s is set (%s)", name, setting, from)
	return true
}

// turnsOff reports whether a variable has the value that ends an export, unless otlp-endpoint asks
// for one.
func (e otelEnv) turnsOff(name, off, on string) bool {
	return e.oneOf(name, off, on) == off && (e.Config.Traces.Endpoint == "" || !e.overridden(name, "otlp-endpoint"))
}

// withoutUser removes the user information of a URL, which the exporter would not send.
func (e otelEnv) withoutUser(name, text string) string {
	u, err := url.Parse(text)
	if err != nil || u.User == nil {
		return text
	}
	e.warn("%s: the user name and password in the URL are ignored; put credentials in %sHEADERS", name, otelExporter)
	u.User = nil
	return u.String()
}

// isLambda reports whether the settings are those of a Lambda function.
func (e otelEnv) isLambda() bool { return slices.ContainsFunc(e.keys, key.onlyLambda) }

// traceExporter sets whether spans go to a collector, nowhere, or to X-Ray.
func (e otelEnv) traceExporter() {
	const name = "OTEL_TRACES_EXPORTER"
	if t := &e.Config.Traces; e.isLambda() && strings.EqualFold(e.unread[name], "xray") {
		t.XRay = e.turnsOff(name, "xray", "otlp")
	} else {
		t.NoTraces = e.turnsOff(name, "none", "otlp")
	}
}

func (e otelEnv) endpoints() {
	t := &e.Config.Traces
	both := e.unread[otelExporter+"PROTOCOL"]
	isGRPC := func(signal string) bool {
		return strings.EqualFold(cmp.Or(e.unread[otelExporter+signal+"PROTOCOL"], both), "grpc")
	}
	t.TracesURL = e.endpoint(otelExporter+"TRACES_ENDPOINT", isGRPC("TRACES_"))
	t.MetricsURL = e.endpoint(otelExporter+"METRICS_ENDPOINT", isGRPC("METRICS_"))
	if base := e.endpoint(otelExporter+"ENDPOINT", isGRPC("TRACES_") && isGRPC("METRICS_")); base != "" {
		t.Endpoint, e.origins["otlp-endpoint"] = base, "environment "+otelExporter+"ENDPOINT"
	}
}

func (e otelEnv) endpoint(name string, grpc bool) string {
	text := e.take(name)
	switch {
	case text == "" || e.overridden(name, "otlp-endpoint"):
	case grpc:
		e.warn("%s is ignored: it names a gRPC collector, and only OTLP over HTTP is supported", name)
	case baseURL(name, text, "") != nil:
		e.warn("%s is ignored: it must be an http or https URL without a query", name)
	default:
		return e.withoutUser(name, text)
	}
	return ""
}

// sampler sets which requests are traced.
func (e otelEnv) sampler() {
	const name, argument = "OTEL_TRACES_SAMPLER", "OTEL_TRACES_SAMPLER_ARG"
	t := &e.Config.Traces
	sampler := e.oneOf(name, "always_on", "always_off", "traceidratio",
		"parentbased_always_on", "parentbased_always_off", "parentbased_traceidratio")
	root, parentBased := strings.CutPrefix(sampler, "parentbased_")
	ratio := e.take(argument)
	if ratio != "" && root != "traceidratio" {
		e.warn("%s is ignored: %s is neither traceidratio nor parentbased_traceidratio", argument, name)
	}
	if sampler == "" || e.overridden(name, "trace-sample") {
		return
	}
	t.Sample, t.IgnoreParent, e.origins["trace-sample"] = 1, !parentBased, "environment "+name
	switch fraction, err := strconv.ParseFloat(ratio, 64); {
	case root == "always_off":
		t.Sample = 0
	case root == "always_on" || ratio == "":
	case err == nil && fraction >= 0 && fraction <= 1:
		t.Sample = fraction
	default:
		e.warn("%s is ignored: it must be between 0 and 1", argument)
	}
}

// metrics sets whether and how often metrics are sent. Any variable about their export turns it on.
func (e otelEnv) metrics() {
	t := &e.Config.Traces
	name, every := "", otelMetricsInterval
	if t.MetricsURL != "" && e.origins["otlp-metrics"] == "default" {
		name = otelExporter + "METRICS_ENDPOINT"
	}
	exporter := e.oneOf("OTEL_METRICS_EXPORTER", "otlp", "none")
	if exporter != "" {
		name = "OTEL_METRICS_EXPORTER"
	}
	millis, given := e.integer("OTEL_METRIC_EXPORT_INTERVAL", time.Second.Milliseconds())
	switch {
	case exporter == "none":
		every = 0
	case given:
		name, every = "OTEL_METRIC_EXPORT_INTERVAL", time.Duration(millis)*time.Millisecond
	}
	switch {
	case name == "" || e.overridden(name, "otlp-metrics"):
	case every > 0 && t.Endpoint == "" && t.MetricsURL == "":
		e.warn("%s is ignored: no collector is set (otlp-endpoint or %sENDPOINT)", name, otelExporter)
	default:
		t.Metrics, e.origins["otlp-metrics"] = every, "environment "+name
	}
}

// checkRest checks the variables that the SDK reads by itself, and warns about all others.
func (e otelEnv) checkRest() {
	for _, signal := range []string{"", "TRACES_", "METRICS_"} {
		prefix := otelExporter + signal
		for _, name := range []string{"HEADERS", "CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"} {
			e.take(prefix + name)
		}
		// The SDK is case-sensitive.
		if value := e.take(prefix + "COMPRESSION"); value != "" && value != "gzip" && value != "none" {
			e.warn("%sCOMPRESSION is ignored: the supported values are gzip, none", prefix)
		}
		e.integer(prefix+"TIMEOUT", 0)
		switch value := e.take(prefix + "PROTOCOL"); {
		case value == "" || strings.EqualFold(value, "http/protobuf"):
		case value != "http/json":
			e.warn("%sPROTOCOL is ignored: the supported values are http/protobuf and, for traces, http/json", prefix)
		case signal != "TRACES_":
			e.warn("%sPROTOCOL is ignored for metrics: they are sent as http/protobuf", prefix)
		}
	}
	e.take("OTEL_SERVICE_NAME")
	e.take("OTEL_RESOURCE_ATTRIBUTES")
	e.integer("OTEL_METRIC_EXPORT_TIMEOUT", 1)
	for _, limit := range []string{"ATTRIBUTE_COUNT", "ATTRIBUTE_VALUE_LENGTH", "SPAN_ATTRIBUTE_COUNT", "SPAN_ATTRIBUTE_VALUE_LENGTH",
		"SPAN_EVENT_COUNT", "SPAN_LINK_COUNT", "EVENT_ATTRIBUTE_COUNT", "LINK_ATTRIBUTE_COUNT"} {
		e.integer("OTEL_"+limit+"_LIMIT", 0)
	}
	e.oneOf("OTEL_PROPAGATORS", "tracecontext", "tracecontext,baggage") // nothing uses baggage
	e.oneOf("OTEL_LOGS_EXPORTER", "none")
	e.oneOf("OTEL_METRICS_EXEMPLAR_FILTER", "always_off")
	e.oneOf(otelExporter+"METRICS_TEMPORALITY_PREFERENCE", "cumulative")
	e.oneOf(otelExporter+"METRICS_DEFAULT_HISTOGRAM_AGGREGATION", "explicit_bucket_histogram")
	for _, name := range slices.Sorted(maps.Keys(e.unread)) {
		e.warn("%s is ignored: it is not supported", name)
	}
}
