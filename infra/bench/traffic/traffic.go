// Package traffic describes the bytes and packets that an append causes. The benchmark tokens
// measures them and writes a Report to traffic.json. The package knows no prices.
package traffic

// Names of the loads in a Report.
const (
	Token       = "token"        // an append of the SDK's chatHandler with gatherMs: 0
	ThreeTokens = "three tokens" // the same with the default of 100
	SixTokens   = "six tokens"   // the same with 200
	Small       = "256 B"
	Large       = "16 KiB"
)

// Report has the averages for one append of JSON, with producer headers and a bearer token, on
// three nodes.
type Report struct {
	Version string `json:"version"` // the servers' version
	Loads   []Load `json:"loads"`
}

// Load is one size of append. Clients use HTTP/1.1 without TLS, in packets of at most 1,500 B.
type Load struct {
	Name    string `json:"name"`
	Payload int    `json:"payload"` // bytes of the request's body

	Append   Exchange `json:"append"`
	SSE      Exchange `json:"sse"`       // traffic of a reader that stays connected
	SSEGzip  Exchange `json:"sse_gzip"`  // the same with Accept-Encoding: gzip
	LongPoll Exchange `json:"long_poll"` // one request and its response, without gzip

	Between []Between `json:"between"` // by rising rate
}

// Exchange is the traffic on a client's connection.
type Exchange struct {
	Up   Flow `json:"up"`   // to the server
	Down Flow `json:"down"` // to the client
}

// Flow is the traffic in one direction.
type Flow struct {
	Bytes   float64 `json:"bytes"`   // IP and TCP headers are excluded
	Packets float64 `json:"packets"` // bare acknowledgements are included
}

// Between is the traffic among the nodes, which use TLS. Each stream has one SSE reader, and
// clients use any node. Batches grow with the rate, so the traffic for one append falls.
type Between struct {
	Rate    int     `json:"rate"`  // appends a second, in the whole cluster
	Bytes   float64 `json:"bytes"` // PacketHeader is included for each packet
	Packets float64 `json:"packets"`
	// CPU is the microseconds of all nodes, with the delivery. The price table sizes its machines
	// by it.
	CPU float64 `json:"cpu_us"`
}

// PacketHeader is the size of the headers of IPv4 and TCP, with timestamps.
const PacketHeader = 52
