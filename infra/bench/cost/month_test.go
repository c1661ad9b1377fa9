package cost

import (
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"ursula/infra/bench/traffic"
)

const (
	root       = "../../../"
	pricesFile = root + "terraform/modules/prices.json"
)

func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

// release05 returns the prices and the token streams with which the bill of 0.5 was calculated,
// independently of this package.
func release05(streams float64) (Prices, Workload) {
	p := Prices{
		Hours: 720, InstanceHour: map[string]float64{"c7gd.medium": 0.0454, "c7gd.xlarge": 0.1814, "c7gd.2xlarge": 0.3629},
		DiskGBMonth: 0.08, AddressHour: 0.005, BalancerHour: 0.0225, BalancerUnitHour: 0.008, InternetGB: 0.09, RegionalGB: 0.02,
		SecretMonth: 0.4, SecretCall: 5e-6, MetricMonth: 0.3, AlarmMonth: 0.1, DashboardMonth: 3, Trace: 5e-6,
		S3Put: 5e-6, S3Get: 4e-7, S3GBMonth: 0.023,
	}
	packet := func(bytes float64) traffic.Flow { return traffic.Flow{Bytes: bytes, Packets: 1} }
	// The plan was 3,000 appends or 20,000 deliveries for a half-busy core.
	const cpu = (1e6/3_000.0 + 1e6/20_000.0) / 2 / coreFactor
	load := traffic.Load{
		Payload: 50,
		Append:  traffic.Exchange{Up: packet(485), Down: packet(361)},
		SSE:     traffic.Exchange{Down: packet(265)},
		SSEGzip: traffic.Exchange{Down: packet(30)},
		Between: []traffic.Between{{Rate: 102, Bytes: 1773, CPU: cpu}, {Rate: 967, Bytes: 1023, CPU: cpu}, {Rate: 1839, Bytes: 831, CPU: cpu}},
	}
	return p, Workload{Load: load, Appends: 30 * streams, Deliveries: 30 * streams, Connections: streams, Stored: 0.2}
}

func TestMonthReproducesTheBillOfRelease05(t *testing.T) {
	p, w := release05(1_000)
	total := func(streams float64) float64 { _, w := release05(streams); return p.Month(w).Total() }
	b := p.Month(w)
	// Release 0.5 lacked this monitoring.
	added := zones * ((serverMetrics-14)*p.MetricMonth + (nodeAlarms-11)*p.AlarmMonth)
	saving := func(change func(*Workload)) float64 {
		changed := w
		change(&changed)
		return b.Total() - p.Month(changed).Total()
	}
	for _, item := range []struct {
		name      string
		got, want float64
	}{
		{"machines and fixed costs", b.Fixed, 487},
		{"traces", b.Traces, 3_888},
		{"readers", b.Readers, 2_365},
		{"writers", b.Writers, 1_563},
		{"between zones", b.Zones, 1_292},
		{"load balancer units", b.Units, 692},
		{"S3", b.S3, 23},
		{"total", b.Total(), 10_310},
		{"total of 50 million tokens", total(50e6/p.Seconds()/30) - added, 199},
		{"total of 20,000 streams", total(20_000), 205_000},
		{"saving of the limit on traces", saving(func(w *Workload) { w.TraceLimit = true }), 3_850},
		{"saving of gzip", saving(func(w *Workload) { w.Gzip = true }), 1_780},
		{"saving of the internal load balancer", saving(func(w *Workload) { w.Internal = true }), 1_540},
	} {
		t.Logf("%s: $%.0f", item.name, item.got)
		// The wanted amounts are whole dollars.
		if !(math.Abs(item.got-item.want) <= max(0.02*item.want, 1)) {
			t.Errorf("%s: got $%.0f, want $%.0f within 2%%", item.name, item.got, item.want)
		}
	}
}

func TestClusterIsTheSmallestWithEnoughCores(t *testing.T) {
	for cores, want := range map[float64]Cluster{
		3:    {Nodes: 3, Type: "c7gd.medium"},
		3.1:  {Nodes: 3, Type: "c7gd.large"},
		12:   {Nodes: 3, Type: "c7gd.xlarge"},
		24:   {Nodes: 3, Type: "c7gd.2xlarge"},
		24.1: {Nodes: 6, Type: "c7gd.2xlarge"},
	} {
		if got := clusterFor(cores); got != want {
			t.Errorf("%v cores: got %v, want %v", cores, got, want)
		}
	}
}

func TestIncompleteTrafficIsRefused(t *testing.T) {
	for name, damage := range map[string]func(*traffic.Report){
		"no load":  func(r *traffic.Report) { r.Loads = r.Loads[1:] },
		"no rates": func(r *traffic.Report) { r.Loads[0].Between = nil },
		"no CPU":   func(r *traffic.Report) { r.Loads[0].Between[0].CPU = 0 },
		"no gzip":  func(r *traffic.Report) { r.Loads[0].SSEGzip = traffic.Exchange{} },
	} {
		var report traffic.Report
		if err := readJSON("traffic.json", &report); err != nil {
			t.Fatal(err)
		}
		damage(&report)
		path := filepath.Join(t.TempDir(), "traffic.json")
		if err := os.WriteFile(path, must(json.Marshal(report))(t), 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadTraffic(path); err == nil {
			t.Errorf("%s: the report was accepted", name)
		}
	}
}

// TestPricesAreCompleteAndSourced compares the keys of prices.json with the fields of Prices and
// with its own list of sources.
func TestPricesAreCompleteAndSourced(t *testing.T) {
	var file struct{ Sources []struct{ Prices []string } }
	if err := readJSON(pricesFile, &file); err != nil {
		t.Fatal(err)
	}
	sourced := []string{"date", "hours"}
	for _, source := range file.Sources {
		sourced = append(sourced, source.Prices...)
	}
	var fields map[string]any
	if err := json.Unmarshal(must(json.Marshal(must(ReadPrices(pricesFile))(t)))(t), &fields); err != nil {
		t.Fatal(err)
	}
	for name, value := range fields {
		if value == nil || value == 0.0 || !slices.Contains(sourced, name) {
			t.Errorf("prices.json lacks %s or its source", name)
		}
	}
}
