// Package otel exports a server's metrics through OpenTelemetry.
//
// It defines the names, units and meanings of all metrics (docs/reference/metrics.md), and their
// instruments and exporters. Traces are in package tracing. Only this package and those below it
// import OpenTelemetry and the Prometheus libraries.
//
// Each kind of metric is collected in the cheapest way. Statistics that the server keeps anyway are
// read once per scrape, as a Snapshot. Journal syncs, at most a few thousand a second, use the
// SDK's instruments. HTTP requests, of which one sync may serve hundreds, use plain atomic
// counters. Scrapes and OTLP exports have the same metrics.
//
// A process that opens no Telemetry pays nothing: no component calls this package.
// It reads the components' own Stats types, and knows nothing else about them.
package otel
