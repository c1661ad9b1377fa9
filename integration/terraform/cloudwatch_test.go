package terraform_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"

	"ursula/integration/lib/harness"
)

// xray keeps traces as they arrive: in OTLP at a collector, or as segments from the function.
type xray struct {
	mu       sync.Mutex
	received []byte
}

// ServeHTTP receives traces.
func (x *xray) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body := peek(r)
	if unzipped, err := gzip.NewReader(bytes.NewReader(body)); err == nil {
		body, _ = io.ReadAll(unzipped)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.received = append(x.received, body...)
	if r.URL.Path == "/TraceSegments" {
		fmt.Fprint(w, `{"UnprocessedTraceSegments": []}`)
	}
}

// hasSegment reports whether the function has sent part of a trace, whose id is in X-Ray's format.
func (x *xray) hasSegment(id string) bool { return x.contains([]byte(id)) }

// hasSpan is hasSegment for the collectors.
func (x *xray) hasSpan(id string) bool {
	binary, _ := hex.DecodeString(strings.ReplaceAll(strings.TrimPrefix(id, "1-"), "-", ""))
	return len(binary) == 16 && x.contains(binary)
}

func (x *xray) contains(id []byte) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return bytes.Contains(x.received, id)
}

func (x *xray) batchGetTraces(w http.ResponseWriter, r *http.Request) {
	var input struct{ TraceIDs []string }
	_ = json.Unmarshal(peek(r), &input)
	var traces []string
	for _, id := range input.TraceIDs {
		if x.hasSpan(id) || x.hasSegment(id) {
			traces = append(traces, fmt.Sprintf(`{"Id": %q, "Segments": [{"Id": "1"}]}`, id))
		}
	}
	fmt.Fprintf(w, `{"Traces": [%s]}`, strings.Join(traces, ","))
}

// collector stands in for that of a machine or a task, as far as these parts of its configuration
// go.
type collector struct {
	Receivers struct {
		OTLP struct {
			Protocols struct{ HTTP struct{ Endpoint string } }
		} `json:"otlp/ursula"`
		Prometheus struct {
			Config struct {
				Jobs []struct {
					Static []struct {
						Targets []string
						Labels  map[string]string
					} `json:"static_configs"`
					Keep []struct{ Regex string } `json:"metric_relabel_configs"`
				} `json:"scrape_configs"`
			}
		} `json:"prometheus/ursula"`
	}
	Exporters struct {
		EMF struct {
			Namespace string
			Group     string `json:"log_group_name"`
			Stream    string `json:"log_stream_name"`
		} `json:"awsemf/ursula"`
	}
	Metrics struct { // a section of agent.json
		Namespace string
		Collected struct {
			Disk struct {
				Measurement, Resources []string
				Dimensions             map[string]string `json:"append_dimensions"`
			}
		} `json:"metrics_collected"`
	}

	host *host
	role *role
}

func startCollector(h *host, as *role, traces *xray, configs ...string) *collector {
	c := &collector{host: h, role: as}
	for _, config := range configs {
		if err := json.Unmarshal([]byte(strings.ReplaceAll(config, `"NODE"`, `"`+h.name+`"`)), c); err != nil {
			h.t.Fatal(err)
		}
	}
	h.serve(c.Receivers.OTLP.Protocols.HTTP.Endpoint, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if as.allows(awsCall{action: "xray:PutTraceSegments", resource: "*"}) {
			traces.ServeHTTP(w, r)
		}
	}))
	return c
}

// scrape puts the present metrics into CloudWatch.
func (c *collector) scrape(ctx context.Context, aws *account) {
	emf, job := c.Exporters.EMF, c.Receivers.Prometheus.Config.Jobs[0]
	kept, values := regexp.MustCompile(`(?m)^(`+job.Keep[0].Regex+`)(?:\{.*\})? (\S+)$`), map[string]string{}
	for _, target := range job.Static[0].Targets {
		// There are no metrics while the target is down.
		text, _ := harness.Get(ctx, &http.Client{Transport: c.host.transport}, "http://"+target+"/metrics")
		for _, sample := range kept.FindAllStringSubmatch(string(text), -1) {
			values[sample[1]] = sample[2]
		}
	}
	stream := "arn:aws:logs:" + region + ":123456789012:log-group:" + emf.Group + ":log-stream:" + emf.Stream
	if len(values) == 0 || !c.role.allows(awsCall{action: "logs:PutLogEvents", resource: stream}) {
		return
	}
	aws.putMetrics(emf.Namespace, values, job.Static[0].Labels)

	disk := c.Metrics.Collected.Disk
	for _, path := range disk.Resources {
		if c.role.allows(awsCall{"cloudwatch:PutMetricData", "*", map[string]string{"cloudwatch:namespace": c.Metrics.Namespace}}) {
			aws.putMetrics(c.Metrics.Namespace, map[string]string{"disk_" + disk.Measurement[0]: "1"},
				disk.Dimensions, map[string]string{"path": path}, map[string]string{"fstype": "xfs"})
		}
	}
}

// putMetrics keeps the order of the dimensions, because moto finds a metric only by the same order.
func (a *account) putMetrics(namespace string, values map[string]string, dimensions ...map[string]string) {
	form, metrics := url.Values{"Action": {"PutMetricData"}, "Namespace": {namespace}}, 0
	for name, value := range values {
		metrics++
		member, n := fmt.Sprint("MetricData.member.", metrics), 0
		form.Set(member+".MetricName", name)
		form.Set(member+".Value", value)
		for _, some := range dimensions {
			for _, name := range slices.Sorted(maps.Keys(some)) {
				n++
				form.Set(fmt.Sprint(member, ".Dimensions.member.", n, ".Name"), name)
				form.Set(fmt.Sprint(member, ".Dimensions.member.", n, ".Value"), some[name])
			}
		}
	}
	a.query("monitoring", form)
}
