package cost

import (
	"flag"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"strings"
	"testing"

	"ursula/infra/bench/traffic"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

const (
	productionVars = "terraform/examples/production/terraform.tfvars.example"
	singleNodeVars = "terraform/examples/single-node/terraform.tfvars.example"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the prices in the manual")

// TestDocumentListsCurrentPrices checks that every amount of dollars in the manual is computed
// here, and is current. With -rewrite, as in make docs, it updates the pages.
func TestDocumentListsCurrentPrices(t *testing.T) {
	m := manual{must(ReadPrices(pricesFile))(t), must(ReadTraffic("traffic.json"))(t)}
	passages := map[string][]passage{
		"README.md":                    m.readme(),
		"docs/operate/aws-backends.md": m.backends(),
		"docs/operate/costs.md":        m.costs(),
		"docs/operate/growing.md":      m.growing(),
		"docs/operate/sizing.md":       m.sizing(),
		"docs/reference/aws.md":        m.aws(),
		"docs/reference/sizing.md":     m.sizingReference(),

		productionVars: {m.compressedSSE()},
		singleNodeVars: {m.compressedSSE()},
	}
	for _, name := range pages(t) {
		page := string(must(os.ReadFile(root + name))(t))
		filled, stray, err := fill(page, passages[name])
		delete(passages, name)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if len(stray) > 0 {
			t.Errorf("%s has prices that are not computed, %v: add a phrase to infra/bench/cost/manual_test.go, or link to the price", name, stray)
		}
		if filled == page {
			continue
		}
		if !*rewrite {
			t.Errorf("the prices in %s are not current: run make docs", name)
		} else if err := os.WriteFile(root+name, []byte(filled), 0o644); err != nil {
			t.Error(err)
		}
	}
	for name := range passages {
		t.Errorf("%s does not exist", name)
	}
}

// The manual's prose names this cluster, and make docs does not rewrite it.
func TestAThousandStreamsFitThreeNodesWithTwoCores(t *testing.T) {
	m := manual{must(ReadPrices(pricesFile))(t), must(ReadTraffic("traffic.json"))(t)}
	if got := m.Month(m.tokens(1_000)).Cluster; got.Type != "c7gd.large" {
		t.Errorf("they need %v: rewrite the example and the advice in docs/operate/sizing.md", got)
	}
}

// pages returns the README, the examples' variables, and the Markdown files of the manual and of
// the Terraform modules.
func pages(t *testing.T) []string {
	names := []string{"README.md", productionVars, singleNodeVars}
	for _, dir := range []string{"docs", "terraform"} {
		err := fs.WalkDir(os.DirFS(root), dir, func(name string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case entry.IsDir() && (strings.HasSuffix(name, "_modules") || entry.Name()[0] == '.'):
				return fs.SkipDir
			case path.Ext(name) == ".md":
				names = append(names, name)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return names
}

// manual computes the passages of each page.
type manual struct {
	Prices
	loads map[string]traffic.Load
}

// tokens returns streams of 30 tokens a second with all savings that add no delay to chatHandler's
// defaults.
func (m manual) tokens(streams float64) Workload {
	return Workload{Load: m.loads[traffic.ThreeTokens], Appends: 10 * streams, Deliveries: 10 * streams, Connections: streams,
		Stored: 0.2, Gzip: true, Internal: true, TraceLimit: true}
}

func (m manual) messages(appends, deliveries, connections float64) Workload {
	return Workload{Load: m.loads[traffic.Small], Appends: appends, Deliveries: deliveries, Connections: connections, Stored: 1, TraceLimit: true}
}

func (m manual) readme() []passage {
	streams := m.tokens(1_000)
	return []passage{
		phrase("the smallest cluster costs # a month", dollars(m.Fixed(Cluster{Nodes: zones, Type: "c7gd.medium"}))),
		phrase("at a time cost # a month** with traffic and S3, or # without", dollars(m.Month(streams).Total()), dollars(m.Month(uncompressed(streams)).Total())),
	}
}

func (m manual) sizing() []passage {
	const streams, sideTokens = 1_000, 50e6
	side := m.tokens(sideTokens / m.Seconds() / 30)
	bill, tokens := m.Month(m.tokens(streams)).Total(), streams*30*m.Seconds()
	larger := Cluster{Nodes: zones, Type: "c7gd.xlarge", Internal: true}
	slower := m.tokens(streams)
	slower.Load, slower.Appends, slower.Deliveries = m.loads[traffic.SixTokens], slower.Appends/2, slower.Deliveries/2
	return []passage{
		phrase("**Appends:** # a second per core", about(20_000/m.Month(m.messages(20_000, 20_000, 0)).Cores)),
		phrase("**Token streams:** # per core", about(streams/m.Month(m.tokens(streams)).Cores)),
		phrase("**Further readers:** # deliveries", whole(deliveriesPerCore)),
		phrase("at 3,000 a second, a core takes # appends", about(3_000/m.Month(m.messages(3_000, 3_000, 0)).Cores)),
		phrase("need # cores, so three", cores(m.Month(m.tokens(streams)))),
		phrase("Three `c7gd.xlarge` cost # more", dollars(m.Fixed(larger)-m.Month(m.tokens(streams)).Fixed)),
		phrase("A million AI tokens cost # cents", fmt.Sprintf("%.1f", 100*bill/(tokens/1e6))),
		phrase("That is # billion tokens for # a month", whole(tokens/1e9), dollars(bill)),
		phrase("or # without compressed events", dollars(m.Month(uncompressed(m.tokens(streams))).Total())),
		phrase("lowers the bill for 1,000 streams to #", dollars(m.Month(slower).Total())),
		phrase("pays # for a million", cents(m.Month(side).Total()/(sideTokens/1e6))),
		m.bills([]string{"token streams", "side project: 50 million tokens", "1,000 streams", "20,000 streams"},
			side, m.tokens(streams), m.tokens(20_000)),
	}
}

func (m manual) sizingReference() []passage {
	return []passage{
		m.savings(),
		m.bills([]string{"messages of 256 B", "small", "medium", "large"},
			m.messages(100, 100, 1_000), m.messages(3_000, 6_000, 10_000), m.messages(20_000, 100_000, 100_000)),
		m.clientTraffic(),
		m.costByRate(),
		phrase("multiply the CPU times above by #", whole(coreFactor)),
		phrase("A month has # hours", whole(m.Hours)),
		phrase("adds # B for the headers", whole(packetOverhead)),
	}
}

// bills has a column for each workload.
func (m manual) bills(header []string, workloads ...Workload) passage {
	row := func(name string, cell func(Workload, Bill) string) []string {
		cells := []string{name}
		for _, w := range workloads {
			cells = append(cells, cell(w, m.Month(w)))
		}
		return cells
	}
	rows := [][]string{
		row("appends; deliveries a second", func(w Workload, _ Bill) string { return whole(w.Appends) + "; " + whole(w.Deliveries) }),
		row("cores needed", func(_ Workload, b Bill) string { return cores(b) }),
		row("nodes", func(_ Workload, b Bill) string { return fmt.Sprintf("%d `%s`", b.Cluster.Nodes, b.Cluster.Type) }),
		row("machines and fixed costs", func(_ Workload, b Bill) string { return dollars(b.Fixed) }),
		row("further load balancer units", func(_ Workload, b Bill) string { return dollars(b.Units) }),
		row("traffic of writers", func(_ Workload, b Bill) string { return dollars(b.Writers) }),
		row("traffic to readers", func(_ Workload, b Bill) string { return dollars(b.Readers) }),
		row("traffic between zones", func(_ Workload, b Bill) string { return dollars(b.Zones) }),
		row("X-Ray", func(_ Workload, b Bill) string { return dollars(b.Traces) }),
		row("S3", func(_ Workload, b Bill) string { return dollars(b.S3) }),
		row("**a month**", func(_ Workload, b Bill) string { return "**" + dollars(b.Total()) + "**" }),
	}
	if workloads[0].Gzip {
		rows = append(rows, row("without compressed events", func(w Workload, _ Bill) string { return dollars(m.Month(uncompressed(w)).Total()) }))
	}
	return table(header, rows...)
}

func cores(b Bill) string { return fmt.Sprintf("%.1f", math.Ceil(10*b.Cores)/10) }

func uncompressed(w Workload) Workload {
	w.Gzip = false
	return w
}

func (m manual) savings() passage {
	best := m.Month(m.tokens(1_000)).Total()
	without := func(name string, changes ...func(*Workload)) []string {
		w := m.tokens(1_000)
		for _, change := range changes {
			change(&w)
		}
		total := m.Month(w).Total()
		return []string{name, dollars(total), dollars(total - best)}
	}
	gather := func(w *Workload) {
		w.Load, w.Appends, w.Deliveries = m.loads[traffic.Token], 3*w.Appends, 3*w.Deliveries
	}
	compress := func(w *Workload) { w.Gzip = false }
	limit := func(w *Workload) { w.TraceLimit = false }
	internal := func(w *Workload) { w.Internal = false }
	return table([]string{"1,000 streams without", "a month", "more"},
		without("three tokens to an append", gather),
		without("compressed events", compress),
		without("the limit on traces, with `--trace-sample 0.01`", limit),
		without("the internal load balancer", internal),
		without("all four", gather, compress, limit, internal),
	)
}

func (m manual) compressedSSE() passage {
	plain, compressed := uncompressed(m.tokens(1_000)), m.tokens(1_000)
	return phrase("saves # a month at 1,000", dollars(m.Month(plain).Total()-m.Month(compressed).Total()))
}

func (m manual) clientTraffic() passage {
	var rows [][]string
	for _, name := range []string{traffic.Token, traffic.ThreeTokens, traffic.SixTokens, traffic.Small} {
		load := m.loads[name]
		rows = append(rows, []string{name, whole(load.Append.Up.Bytes + load.Append.Down.Bytes), whole(load.SSE.Down.Bytes), whole(load.SSEGzip.Down.Bytes)})
	}
	return table([]string{"one append of", "request and response, B", "SSE event, B", "with gzip, B"}, rows...)
}

func (m manual) costByRate() passage {
	var rows [][]string
	for _, name := range []string{traffic.Token, traffic.ThreeTokens, traffic.SixTokens, traffic.Small} {
		for _, between := range m.loads[name].Between {
			rows = append(rows, []string{name, whole(float64(between.Rate)), whole(between.Bytes), whole(between.CPU)})
		}
	}
	return table([]string{"appends of", "appends/s", "between nodes, B per append", "CPU, us per append"}, rows...)
}

func (m manual) aws() []passage {
	replication := func(name string, rate float64) string {
		return cents(At(m.loads[name], rate).Bytes / float64(m.loads[name].Payload) * m.RegionalGB)
	}
	passages := []passage{
		phrase("as of #.", m.Date),
		phrase("up to # of it pays for polling", dollars(zones*2*m.Every(secretPoll, m.SecretCall))),
		phrase("traffic to the internet | # per GB", exact(m.InternetGB)),
		phrase("the public load balancer | # per GB", exact(m.RegionalGB)),
		phrase("traffic between zones | # per GB. For each appended GB, that is # with appends of 16 KiB, and # to # with single tokens",
			exact(m.RegionalGB), replication(traffic.Large, 0), replication(traffic.Token, 30_000), replication(traffic.Token, 0)),
		phrase("| # per unit and hour", exact(m.BalancerUnitHour)),
		phrase("edges | # a month for the first two, # for each further one", dollars(m.Edges(2)), dollars(m.Edges(3)-m.Edges(2))),
		// The function has 0.5 GB.
		phrase("the Lambda function | # per million reads of 0.1 s", cents(1e6*(m.LambdaRequest+0.1*0.5*m.LambdaGBSecond))),
		phrase("logs in CloudWatch | # per GB", exact(m.LogGB)),
		phrase("traces in X-Ray | # per million", exact(1e6*m.Trace)),
	}
	for name, hour := range m.InstanceHour {
		passages = append(passages, phrase("| `"+name+"` |… GB | # | # |", fmt.Sprintf("$%.4f", hour), dollars(m.Fixed(Cluster{Nodes: zones, Type: name}))))
	}
	return passages
}

// backends has the prices of the ways to the internal load balancer.
func (m manual) backends() []passage {
	return []passage{
		phrase("It costs # a month with one capacity unit", dollars(m.InternalBalancer())),
		phrase("free within a zone, # between zones", exact(m.RegionalGB)),
		phrase("Transit Gateway | # | # for each attached VPC", exact(m.TransitGatewayGB), cents(m.Hours*m.TransitGatewayHour)),
		phrase("PrivateLink | #,… | # for each zone, and # for that load balancer",
			exact(m.EndpointGB), cents(m.Hours*m.EndpointHour), dollars(m.Hours*m.NetworkBalancerHour)),
		phrase("peering costs about # per GB", fmt.Sprintf("$%.3f", m.RegionalGB*(zones-1)/zones)),
	}
}

func (m manual) costs() []passage {
	puts := 1e6 * m.Seconds() / objectBytes
	return []passage{
		phrase("as of #: # per million PUTs or LISTs, # per million GETs or HEADs, nothing for DELETEs, and # per GB",
			m.Date, exact(1e6*m.S3Put), exact(1e6*m.S3Get), exact(m.S3GBMonth)),
		phrase("a NAT gateway costs # per GB", exact(m.NATGB)),
		phrase("costs # a month with the default of 5 minutes, and # with 10 s", cents(m.Every(300, 2*m.S3Put)), cents(m.Every(10, 2*m.S3Put))),
		phrase("continuous changes cost # a month", cents(m.Every(5, 3*m.S3Put))),
		phrase("one PUT every 10 s, costs # a month. A GET every 10 s costs #", cents(m.Every(10, m.S3Put)), cents(m.Every(10, m.S3Get))),
		phrase("for #, or # with a `--cold-interval` of 5 s", cents(m.Every(10, m.S3Get)), cents(m.Every(5, 3*m.S3Get))),
		phrase("a GET for each heartbeat (#)", cents(m.Every(10, m.S3Get))),
		phrase("usually two GETs, or # a month", cents(m.Every(300, 2*m.S3Get))),
		phrase("with 30 backups thus costs about # a month, plus # for every", cents(m.Every(900, 3*m.S3Put+40*m.S3Get)), cents(m.Every(900, m.S3Put))),
		phrase("takes # PUTs (#), and stores # TB, which cost # for each month",
			about(puts), cents(puts*m.S3Put), fmt.Sprintf("%.1f", m.volume(1e6)/1e3), cents(m.volume(1e6)*m.S3GBMonth)),
	}
}

func (m manual) growing() []passage {
	const tib, days = 1 << 40, 3
	return []passage{phrase("16,000 PUTs and at least 131,000 GETs (#), and at most # in temporary storage",
		cents(16_000*m.S3Put+131_000*m.S3Get), cents(tib/gb*m.S3GBMonth*days*24/m.Hours))}
}
