package config

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"ursula/core/base/quantity"
	"ursula/core/base/redact"
	"ursula/core/httpapi/proxies"
	"ursula/core/node/setup"
	"ursula/core/stream"
)

// maxProducers keeps a stream's producer state within one item of a Raft snapshot.
const maxProducers = 100_000

// Validate returns all problems of c, joined. Each begins with the key's name.
func (c Config) Validate() error {
	return errors.Join(
		c.validateAddresses(),
		c.validatePaths(),
		c.validateAccess(),
		c.validateStorage(),
		c.validateTimes(),
		c.validateWatermarks(),
		c.validateCold(),
		c.validateBackups(),
		c.validateCompression(),
		c.Limits.validate(),
		c.validateCluster(),
		c.validateNodes(),
		c.validateDrill(),
		c.Traces.validate(),
	)
}

func (c Config) validateDrill() error {
	if c.Drill && (c.Cluster.Enabled() || c.Edge()) {
		return errors.New("drill: needs a standalone node, without cluster-listen, because other nodes would still call webhooks and expire streams")
	}
	return nil
}

func (c Config) validateCompression() error {
	if c.CompressSSE && c.Compress == CompressOff {
		return errors.New("compress-sse: needs compress on")
	}
	return nil
}

func (c Config) validateAddresses() error {
	problems := []error{address("listen", c.Listen), address("admin-listen", c.AdminListen)}
	if c.Listen == c.AdminListen && !isEphemeralPort(c.Listen) {
		problems = append(problems, fmt.Errorf("admin-listen: %s is taken by listen", c.AdminListen))
	}
	for host := range strings.SplitSeq(c.AdminHosts, ",") {
		if strings.ContainsAny(host, ":/ ") {
			problems = append(problems, fmt.Errorf("admin-hosts: %q is not a host name such as ursula-1.internal", host))
		}
	}
	if c.HealthListen != "" {
		problems = append(problems, address("health-listen", c.HealthListen))
	}
	if (c.TLS.Cert == "") != (c.TLS.Key == "") {
		problems = append(problems, errors.New("tls-cert, tls-key: give both or none"))
	}
	if _, err := proxies.Parse(c.TrustedProxies); err != nil {
		problems = append(problems, fmt.Errorf("trusted-proxies: %w", err))
	}
	if _, err := proxies.Parse(c.TrustedScrapers); err != nil {
		problems = append(problems, fmt.Errorf("trusted-scrapers: %w", err))
	}
	return errors.Join(append(problems, baseURL("public-url", c.PublicURL, "https://streams.example.com"), c.validateOrigins())...)
}

// AdminNames lists the host names under which the admin address may be reached.
func (c Config) AdminNames() (names []string) {
	names = strings.Split(c.AdminHosts, ",")
	addresses := slices.Collect(maps.Values(c.Cluster.Peers.Addresses()))
	for _, a := range append(addresses, c.AdminListen) {
		if host, _, err := net.SplitHostPort(a); err == nil {
			names = append(names, host)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

func address(name, hostPort string) error {
	_, port, err := net.SplitHostPort(hostPort)
	if err != nil {
		return fmt.Errorf("%s: %q is not host:port", name, hostPort)
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return fmt.Errorf("%s: %q is not a port from 0 to 65535", name, port)
	}
	return nil
}

// isEphemeralPort reports whether the system picks the port, in which case equal addresses do not
// conflict.
func isEphemeralPort(hostPort string) bool {
	_, port, _ := net.SplitHostPort(hostPort)
	return port == "0"
}

// baseURL accepts the empty string, or an HTTP URL to which a path can be appended.
func baseURL(name, s, example string) error {
	if s == "" {
		return nil
	}
	u, err := url.Parse(s)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || u.RawQuery != "" || u.Fragment != "" {
		return fmt.Errorf("%s: %q is not a URL such as %s", name, redact.URL(s), example)
	}
	return nil
}

func (c Config) validateStorage() error {
	var problems []error
	if c.Data == "" {
		problems = append(problems, errors.New("data: every engine needs a directory, if only for cold bytes"))
	}
	if c.Groups < 0 || c.Groups > stream.MaxGroups {
		problems = append(problems, fmt.Errorf("groups: %d is not between 0 and %d", c.Groups, stream.MaxGroups))
	}
	if c.JournalShards < 0 || c.JournalShards > maxJournalShards {
		problems = append(problems, fmt.Errorf("journal-shards: %d is not between 0 and %d", c.JournalShards, maxJournalShards))
	}
	if c.SegmentBytes < mib {
		problems = append(problems, fmt.Errorf("segment-bytes: %s is below 1MiB", quantity.FormatSize(c.SegmentBytes)))
	}
	if r := c.Room.OrDefault(c.SegmentBytes, int64(c.Hot.FlushAt*float64(c.Hot.Bytes))); r.Validate() != nil {
		problems = append(problems, fmt.Errorf("unfit-below, fit-above: want 0 < unfit-below < fit-above, got %s, %s",
			quantity.FormatSize(r.Low), quantity.FormatSize(r.High)))
	}
	return errors.Join(problems...)
}

func (c Config) validateTimes() error {
	return errors.Join(
		positive("long-poll-timeout", c.LongPollTimeout),
		positive("sse-rotate", c.SSERotate),
		positive("sse-heartbeat", c.SSEHeartbeat),
		notNegative("drain-delay", c.DrainDelay),
		positive("drain-timeout", c.DrainTimeout),
		notNegative("expiry-grace", c.ExpiryGrace),
	)
}

func (c Config) validateWatermarks() error {
	problems := []error{positive("hot-bytes", c.Hot.Bytes)}
	if h := c.Hot; h.FlushAt <= 0 || h.FlushAt >= h.EvictAt || h.EvictAt >= h.RejectAt || h.RejectAt > 1 {
		problems = append(problems, fmt.Errorf(
			"flush-at, evict-at, reject-at: want 0 < flush-at < evict-at < reject-at <= 1, got %s, %s, %s",
			formatFraction(h.FlushAt), formatFraction(h.EvictAt), formatFraction(h.RejectAt)))
	}
	return errors.Join(problems...)
}

const anEndpoint = "https://s3.example.com"

func (c Config) validateCold() error {
	problems := []error{
		positive("cold-interval", c.Cold.Interval),
		positive("cold-grace", c.Cold.Grace),
		baseURL("s3-endpoint", c.Cold.Store.Endpoint, anEndpoint),
	}
	if err := checkErasureDeadline(c.Cold.EraseWithin); err != nil && c.Cold.EraseWithin != 0 {
		problems = append(problems, fmt.Errorf("erase-within: %w", err))
	}
	switch err := c.Cold.Store.Validate(); {
	case c.Cold.Store.URL == "":
	case !c.Engine.Durable():
		problems = append(problems, fmt.Errorf("cold: engine %s loses all data on a restart, and would not find its objects again: "+
			"leave --cold out, or choose --engine %s", c.Engine, setup.RaftWAL))
	case err != nil:
		problems = append(problems, fmt.Errorf("cold: %w", err))
	}
	return errors.Join(problems...)
}

func (l Limits) validate() error {
	problems := []error{
		positive("max-body", l.Body),
		positive("max-inflight-bytes", l.InflightBytes),
		positive("page-bytes", l.PageBytes),
		positive("max-answer-bytes", l.AnswerBytes),
		positive("max-waiters", l.Waiters),
		positive("cache-streams", l.CacheStreams),
	}
	if l.Streams < 0 {
		problems = append(problems, fmt.Errorf("max-streams: must not be less than zero, but is %d", l.Streams))
	}
	if l.Producers < 1 || l.Producers > maxProducers {
		problems = append(problems, fmt.Errorf("max-producers: %d is not between 1 and %d", l.Producers, maxProducers))
	}
	if l.Connections < 0 {
		problems = append(problems, fmt.Errorf("max-connections: %d is below zero", l.Connections))
	}
	if l.HeaderBytes < 4*kib {
		problems = append(problems, fmt.Errorf("max-header-bytes: %s is below 4KiB", quantity.FormatSize(l.HeaderBytes)))
	}
	if l.InflightBytes < l.Body {
		problems = append(problems, fmt.Errorf("max-inflight-bytes: %s is below max-body, %s: such a body could never be admitted",
			quantity.FormatSize(l.InflightBytes), quantity.FormatSize(l.Body)))
	}
	return errors.Join(problems...)
}

func (t Traces) validate() error {
	problems := []error{baseURL("otlp-endpoint", t.Endpoint, "http://127.0.0.1:4318")}
	switch {
	case t.Metrics == 0:
	case t.Endpoint == "" && t.MetricsURL == "":
		problems = append(problems, errors.New("otlp-metrics: needs otlp-endpoint"))
	case t.Metrics < time.Second:
		problems = append(problems, fmt.Errorf("otlp-metrics: %s is below 1s", t.Metrics))
	}
	if t.SecretHeader != "" && !httpguts.ValidHeaderFieldName(t.SecretHeader) {
		problems = append(problems, errors.New("otlp-secret-header: must be the name of a header, without its value"))
	}
	if t.Sample != SampleAuto && (t.Sample < 0 || t.Sample > 1) {
		problems = append(problems, fmt.Errorf("trace-sample: %s is not between 0 and 1", formatFraction(t.Sample)))
	}
	return errors.Join(problems...)
}

func notNegative(name string, d time.Duration) error {
	if d < 0 {
		return fmt.Errorf("%s: must not be less than zero, but is %s", name, d)
	}
	return nil
}

func positive[T ~int | ~int64](name string, n T) error {
	if n <= 0 {
		return fmt.Errorf("%s: must be greater than zero, but is %v", name, n)
	}
	return nil
}

const nodeID = `^[a-zA-Z0-9_-]{1,63}$`

// Peers lists nodes and their addresses as id=host:port,id=host:port, sorted by id.
type Peers string

// Addresses returns the peers by node id.
func (p Peers) Addresses() map[string]string {
	peers := make(map[string]string)
	for entry := range strings.SplitSeq(string(p), ",") {
		if id, address, ok := strings.Cut(entry, "="); ok {
			peers[id] = address
		}
	}
	return peers
}

func parsePeers(text string) (Peers, error) {
	text, err := parseList(text)
	if err != nil || text == "" {
		return "", err
	}
	peers := make(map[string]string)
	for entry := range strings.SplitSeq(text, ",") {
		id, address, ok := strings.Cut(entry, "=")
		if !ok || id == "" || address == "" {
			return "", fmt.Errorf("%q is not id=host:port", entry)
		}
		if _, twice := peers[id]; twice {
			return "", fmt.Errorf("node %s is there twice", id)
		}
		peers[id] = address
	}
	var entries []string
	for _, id := range slices.Sorted(maps.Keys(peers)) {
		entries = append(entries, id+"="+peers[id])
	}
	return Peers(strings.Join(entries, ",")), nil
}

const zoneName = `^[a-zA-Z0-9_.-]{0,63}$`

func (k Cluster) validatePlacement() error {
	problems := []error{positive("replace-after", k.ReplaceAfter)}
	if k.Replicas != 3 && k.Replicas != 5 {
		problems = append(problems, fmt.Errorf("replicas: %d is neither 3 nor 5", k.Replicas))
	}
	if !regexp.MustCompile(zoneName).MatchString(k.Zone) {
		problems = append(problems, fmt.Errorf("zone: %q is not up to 63 letters, digits, dots, - or _", k.Zone))
	}
	return errors.Join(problems...)
}

func (c Config) validateCluster() error {
	k := c.Cluster
	var problems []error
	if !regexp.MustCompile(nodeID).MatchString(k.NodeID) {
		problems = append(problems, fmt.Errorf("node-id: %q is not 1 to 63 letters, digits, - or _", k.NodeID))
	}
	problems = append(problems, k.validatePlacement())
	if files := (k.TLS.Cert != "") == (k.TLS.Key != "") && (k.TLS.Key != "") == (k.TLS.CA != ""); !files {
		problems = append(problems, errors.New("cluster-cert, cluster-key, cluster-ca: give all three or none"))
	}
	if !k.Enabled() {
		if k.Peers != "" {
			problems = append(problems, errors.New("peers: needs cluster-listen, the address at which they reach this node"))
		}
		return errors.Join(problems...)
	}
	if c.Engine != setup.RaftWAL {
		problems = append(problems, fmt.Errorf("engine: a member of a cluster must keep what it voted for: %s cannot", c.Engine))
	}
	problems = append(problems, address("cluster-listen", k.Listen), k.validatePort())
	peers := k.Peers.Addresses()
	if _, listed := peers[k.NodeID]; k.Peers != "" && !listed {
		problems = append(problems, fmt.Errorf("peers: node %s itself is not among them", k.NodeID))
	}
	for _, peer := range peers {
		problems = append(problems, address("peers", peer))
	}
	return errors.Join(problems...)
}

// maxJournalShards is far more than the syncs that a volume overlaps. Each shard takes file
// descriptors and disk space.
const maxJournalShards = 64
