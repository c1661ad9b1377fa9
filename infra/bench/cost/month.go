package cost

import "ursula/infra/bench/traffic"

const (
	gb          = 1e9
	objectBytes = 8 << 20 // size of a busy group's PUT

	// The load balancer adds a TLS record to each packet that the benchmark counted.
	packetOverhead = traffic.PacketHeader + 22

	// coreFactor multiplies the CPU times of traffic.json, which are from a fast EPYC machine.
	// Graviton is unmeasured, so the estimates assume Xeon cores of 2.0 GHz, which take twice
	// as long.
	coreFactor = 2

	utilization        = 0.5    // busy share of cores; the rest is for peaks and a node's loss
	deliveriesPerCore  = 20_000 // a second, beyond the one that an append's CPU includes
	connectionsPerUnit = 3_000  // connections in one capacity unit of a load balancer
	traceShare         = 0.01   // share of requests that are traced, without the limit
	tracesPerNode      = 1      // a second, at most
)

// Workload is a constant load. Writers are in the cluster's region, and SSE readers are on the
// internet.
type Workload struct {
	Load        traffic.Load
	Appends     float64 // a second
	Deliveries  float64 // a second
	Connections float64 // readers' open connections
	Stored      float64 // the share of the payload that is left after compression in S3

	Gzip       bool // readers get it
	Internal   bool // writers use an internal load balancer from its VPC
	TraceLimit bool // nodes limit their traces a second
}

// Bill has the items of a month, in US dollars.
type Bill struct {
	Cluster Cluster
	Cores   float64 // cores that the load needs

	Fixed   float64 // see Prices.Fixed
	Units   float64 // capacity units of the load balancers, beyond the first of each
	Writers float64 // writers' traffic through the public load balancer
	Readers float64 // readers' traffic to the internet
	Zones   float64 // traffic between the nodes
	Traces  float64
	S3      float64 // requests, and a month's storage of a month's appends
}

// Total returns the sum of the items.
func (b Bill) Total() float64 {
	return b.Fixed + b.Units + b.Writers + b.Readers + b.Zones + b.Traces + b.S3
}

// Month sizes a cluster for the workload, and returns its bill.
func (p Prices) Month(w Workload) Bill {
	measured := At(w.Load, w.Appends)
	b := Bill{Cores: w.Appends*measured.CPU*coreFactor/1e6/utilization + max(w.Deliveries-w.Appends, 0)/deliveriesPerCore}
	b.Cluster = clusterFor(b.Cores)
	b.Cluster.Internal = w.Internal
	b.Fixed = p.Fixed(b.Cluster)
	nodes := float64(b.Cluster.Nodes)

	event := w.Load.SSE.Down
	if w.Gzip {
		event = w.Load.SSEGzip.Down
	}
	request, response := w.Load.Append.Up, w.Load.Append.Down
	written, read := w.Appends*(request.Bytes+response.Bytes), w.Deliveries*event.Bytes
	if w.Internal {
		b.Units = p.furtherUnits(written, 0) + p.furtherUnits(read, w.Connections)
	} else {
		b.Units = p.furtherUnits(written+read, w.Connections)
		b.Writers = p.volume(w.Appends*(onWire(request)+onWire(response))) * p.RegionalGB
	}
	b.Readers = p.volume(w.Deliveries*onWire(event)) * p.InternetGB
	b.Zones = p.volume(w.Appends*measured.Bytes) * p.RegionalGB

	traces := w.Appends * traceShare
	if w.TraceLimit {
		traces = min(w.Appends, nodes*tracesPerNode)
	}
	b.Traces = traces * p.Seconds() * p.Trace

	// See docs/operate/costs.md: the heartbeat, and for each node two GETs and the checkpoints of a
	// group.
	idle := p.Every(10, p.S3Put) + nodes*(p.Every(10, 2*p.S3Get)+p.Every(300, 2*p.S3Put))
	payload := w.Appends * float64(w.Load.Payload)
	b.S3 = idle + p.Every(objectBytes/payload, p.S3Put) + p.volume(payload*w.Stored)*p.S3GBMonth
	return b
}

// At returns the measurement with the highest rate up to the given one, or else the first. An
// append gets cheaper as the rate grows, so this errs on the expensive side, except below the first
// rate.
func At(load traffic.Load, rate float64) traffic.Between {
	found := load.Between[0]
	for _, between := range load.Between {
		if float64(between.Rate) <= rate {
			found = between
		}
	}
	return found
}

// furtherUnits returns the price of one load balancer's capacity units beyond the first. AWS bills
// the largest dimension.
func (p Prices) furtherUnits(bytesPerSecond, connections float64) float64 {
	units := max(1, bytesPerSecond*3600/gb, connections/connectionsPerUnit)
	return (units - 1) * p.Hours * p.BalancerUnitHour
}

// volume returns the GB of a month.
func (p Prices) volume(bytesPerSecond float64) float64 { return bytesPerSecond * p.Seconds() / gb }

func onWire(f traffic.Flow) float64 { return f.Bytes + f.Packets*packetOverhead }
