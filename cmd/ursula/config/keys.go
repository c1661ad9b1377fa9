package config

import (
	"strings"

	"ursula/core/node/setup"
)

// envPrefix begins the environment name of every key.
const envPrefix = "URSULA"

// A key is a setting, which has the same name as a flag, a variable and a TOML key.
type key struct {
	name  string // flag and file key; environment: URSULA_ and capitals
	usage string
	value func(*Config) value // the field, as text
}

// env returns the environment variable that sets k.
func (k key) env() string {
	return envPrefix + "_" + strings.ToUpper(strings.ReplaceAll(k.name, "-", "_"))
}

// A group is a set of keys under one heading in the help and in the manual.
type group struct {
	title string
	keys  []key
}

const (
	basicGroup  = "Basics" // the keys that nearly every server needs
	hiddenGroup = "Hidden" // keys for this project's tests, which the help and the manual omit
)

func keys() (all []key) {
	for _, g := range groups() {
		all = append(all, g.keys...)
	}
	return all
}

// groups lists all keys in the order of the help and the manual.
func groups() []group {
	return []group{
		{basicGroup, []key{
			{"listen", "address on which to serve clients",
				func(c *Config) value { return textOf(&c.Listen) }},
			{"nodes", "comma-separated cluster-listen addresses of one or more nodes (ursula edge only)",
				func(c *Config) value { return listOf(&c.Nodes) }},
			{"data", "directory for the data of this node",
				func(c *Config) value { return textOf(&c.Data) }},
			{"cold", "object store for older data: s3://BUCKET/PREFIX, dir:PATH, or local (the data directory); empty: local, but a node that has used another store refuses to start",
				func(c *Config) value { return coldOf(&c.Cold) }},
			{"auth", "client authentication: none (everything is allowed), tokens (from a file) or jwt (from an OpenID Connect issuer)",
				func(c *Config) value { return oneOf(&c.Access.Auth, AuthNone, AuthTokens, AuthJWT) }},
			{"insecure", "allow auth none even if other hosts can reach the listen address, and under any host name",
				func(c *Config) value { return boolOf(&c.Access.Insecure) }},
			{"admin-listen", "address for health checks, metrics and the admin API",
				func(c *Config) value { return textOf(&c.AdminListen) }},
		}},
		{"Network and TLS", []key{
			{"tls-cert", "PEM certificate chain for serving clients over TLS; reloaded on change; empty: no TLS",
				func(c *Config) value { return textOf(&c.TLS.Cert) }},
			{"tls-key", "PEM private key for tls-cert",
				func(c *Config) value { return textOf(&c.TLS.Key) }},
			{"public-url", "base URL for links and webhook callbacks; empty: the address at which the request arrived",
				func(c *Config) value { return textOf(&c.PublicURL) }},
			{"trusted-proxies", "comma-separated networks whose X-Forwarded and Forwarded headers are trusted, such as 10.0.0.0/16,192.0.2.7",
				func(c *Config) value { return listOf(&c.TrustedProxies) }},
			{"health-listen", "extra address that serves only /healthz and /readyz; empty: none",
				func(c *Config) value { return textOf(&c.HealthListen) }},
			{"admin-hosts", "comma-separated extra host names accepted on the admin address",
				func(c *Config) value { return listOf(&c.AdminHosts) }},
			{"console", "where to serve the web console: auto (admin-listen, and listen if auth is on), admin, public (both) or off",
				func(c *Config) value { return oneOf(&c.Console, ConsoleAuto, ConsoleAdmin, ConsolePublic, ConsoleOff) }},
		}},
		{"Access control", []key{
			{"auth-tokens", "TOML file with token hashes; reloaded on change",
				func(c *Config) value { return textOf(&c.Access.Tokens) }},
			{"policy", "TOML file with authorization rules; reloaded on change; required with auth jwt; if omitted, any token of auth-tokens may use all streams",
				func(c *Config) value { return textOf(&c.Access.Policy) }},
			{"trusted-scrapers", "comma-separated networks that may read /metrics on the admin address without a credential, even if the policy closes that address",
				func(c *Config) value { return listOf(&c.TrustedScrapers) }},
			{"url-key", "file with the secrets for signed URLs, one per line; reloaded on change; empty: no signed URLs",
				func(c *Config) value { return textOf(&c.Access.URLKey) }},
			{"auth-issuer", "URL of the OpenID Connect issuer whose tokens are accepted",
				func(c *Config) value { return textOf(&c.Access.Issuer) }},
			{"auth-audience", "comma-separated audiences, one of which a JWT must name; * accepts any",
				func(c *Config) value { return audiencesOf(&c.Access.Audience) }},
			{"auth-audience-claim", "JWT claim that holds the audience",
				func(c *Config) value { return textOf(&c.Access.AudienceClaim) }},
			{"auth-subject-claim", "JWT claim that identifies the client",
				func(c *Config) value { return textOf(&c.Access.Subject) }},
			{"auth-groups-claim", "JWT claim that lists the client's groups",
				func(c *Config) value { return textOf(&c.Access.Groups) }},
			{"auth-jwks-url", "URL of the issuer's keys (JWKS); empty: found by OpenID Connect discovery",
				func(c *Config) value { return textOf(&c.Access.KeysURL) }},
			{"auth-jwks-refresh", "interval between fetches of the issuer's keys, 1s to 24h; a withdrawn key stays valid until the next fetch",
				func(c *Config) value { return refreshOf(&c.Access.KeysRefresh) }},
			{"auth-leeway", "allowed clock skew between the issuer of JWTs and this server, at most 1h",
				func(c *Config) value { return leewayOf(&c.Access.Leeway) }},
		}},
		{"Cluster", []key{
			{"node-id", "id of this node in its cluster, fixed when the data directory is created",
				func(c *Config) value { return textOf(&c.Cluster.NodeID) }},
			{"cluster-listen", "address on which to serve other nodes and edges; empty: standalone node",
				func(c *Config) value { return textOf(&c.Cluster.Listen) }},
			{"peers", "initial cluster members, including this node: 1=host:port,2=host:port,3=host:port",
				func(c *Config) value { return peersOf(&c.Cluster.Peers) }},
			{"groups", "initial number of Raft groups; 0: one per core, rounded up to a multiple of three",
				func(c *Config) value { return intOf(&c.Groups) }},
			{"replicas", "replicas per group, 3 or 5; applies if the members share an S3 store, otherwise every member replicates every group",
				func(c *Config) value { return intOf(&c.Cluster.Replicas) }},
			{"zone", "failure domain of this node, such as its availability zone; replicas are spread across zones",
				func(c *Config) value { return textOf(&c.Cluster.Zone) }},
			{"replace-after", "how long a member may be unreachable before its replicas are reassigned",
				func(c *Config) value { return durationOf(&c.Cluster.ReplaceAfter) }},
			{"cluster-cert", "PEM certificate for TLS between nodes; reloaded on change",
				func(c *Config) value { return textOf(&c.Cluster.TLS.Cert) }},
			{"cluster-key", "PEM private key for cluster-cert",
				func(c *Config) value { return textOf(&c.Cluster.TLS.Key) }},
			{"cluster-ca", "PEM certificates of the CA that signs the nodes' certificates",
				func(c *Config) value { return textOf(&c.Cluster.TLS.CA) }},
			{"cluster-insecure", "allow a cluster-listen that other hosts can reach without certificates; they can then use all streams and pose as members",
				func(c *Config) value { return boolOf(&c.Cluster.Insecure) }},
		}},
		{"Object store", []key{
			{"s3-endpoint", "URL of an S3-compatible service; empty: AWS",
				func(c *Config) value { return textOf(&c.Cold.Store.Endpoint) }},
			{"s3-region", "S3 region; empty: from the environment or the AWS profile",
				func(c *Config) value { return textOf(&c.Cold.Store.Region) }},
			{"s3-path-style", "use path-style S3 URLs, which many S3-compatible services require",
				func(c *Config) value { return boolOf(&c.Cold.Store.PathStyle) }},
			{"s3-kms-key", "id or ARN of the KMS key that encrypts new objects; empty: the S3 bucket's default encryption",
				func(c *Config) value { return textOf(&c.Cold.Store.KMSKey) }},
			{"cold-cache", "disk space for caching cold objects from S3; 0: cache in memory only",
				func(c *Config) value { return sizeOf(&c.Cold.CacheBytes) }},
			{"cold-interval", "interval between checkpoints to the object store; more than 24h counts as 24h",
				func(c *Config) value { return durationOf(&c.Cold.Interval) }},
			{"cold-grace", "delay before unreferenced cold objects are deleted, which protects reads and restores in progress",
				func(c *Config) value { return durationOf(&c.Cold.Grace) }},
			{"erase-within", "deadline for erasing deleted bytes from the object store, from 7d to 365d and the same on all nodes; a longer one rewrites objects less often",
				func(c *Config) value { return erasureDeadlineOf(&c.Cold.EraseWithin) }},
			{"backup-interval", "interval between scheduled backups in the object store, at least 1m and the same on all nodes; 0: none",
				func(c *Config) value { return durationOf(&c.Backups.Interval) }},
			{"backup-keep", "number of scheduled backups to keep, from 1 to 1000 and the same on all nodes; needs backup-interval",
				func(c *Config) value { return intOf(&c.Backups.Keep) }},
			{"cold-compress", "compress new cold objects with zstd: on, off, or auto (the same as on)",
				func(c *Config) value {
					return oneOf(&c.Cold.Compress, ColdCompressAuto, ColdCompressOn, ColdCompressOff)
				}},
		}},
		{"Edges and Lambda", []key{
			{"stale-reads", "what to do with reads of the object store when no node has been reachable for a minute: refuse (503) or serve (with an Age header); ursula edge and ursula-lambda only",
				func(c *Config) value { return oneOf(&c.Stale, StaleRefuse, StaleServe) }},
			{"forward", "comma-separated base URLs of edges or nodes, for requests that the function cannot answer (ursula-lambda only)",
				func(c *Config) value { return listOf(&c.Forward) }},
		}},
		{"Memory and disk", []key{
			{"engine", "storage engine: raft-wal (durable), raft-memory or memory (both lose all data on a restart)",
				func(c *Config) value {
					return oneOf(&c.Engine, setup.RaftWAL, setup.RaftMemory, setup.Memory)
				}},
			{"hot-bytes", "memory for recent stream data; lower by default with little memory",
				func(c *Config) value { return sizeOf(&c.Hot.Bytes) }},
			{"flush-at", "fraction of hot-bytes at which older data is flushed to the object store",
				func(c *Config) value { return fractionOf(&c.Hot.FlushAt) }},
			{"evict-at", "fraction of hot-bytes at which flushed data is evicted from memory",
				func(c *Config) value { return fractionOf(&c.Hot.EvictAt) }},
			{"reject-at", "fraction of hot-bytes at which appends are rejected with 503",
				func(c *Config) value { return fractionOf(&c.Hot.RejectAt) }},
			{"cache-streams", "number of idle streams whose metadata is cached in memory; the others are looked up in the index on disk; lower by default with little memory",
				func(c *Config) value { return intOf(&c.Limits.CacheStreams) }},
			{"segment-bytes", "size of one journal segment; lower by default with little memory",
				func(c *Config) value { return sizeOf(&c.SegmentBytes) }},
			{"journal-shards", "most journals that a node writes and syncs at the same time; 0: one for every four cores. A node with little memory or a small volume uses fewer",
				func(c *Config) value { return intOf(&c.JournalShards) }},
			{"unfit-below", "free disk space below which a member is under disk pressure and stops leading groups; 0: 4 * segment-bytes + flush-at * hot-bytes",
				func(c *Config) value { return sizeOf(&c.Room.Low) }},
			{"fit-above", "free disk space above which disk pressure ends and the member may lead again; 0: 2 * unfit-below",
				func(c *Config) value { return sizeOf(&c.Room.High) }},
			{"expiry-grace", "how long to retain an expired stream in case the clock was wrong, capped at its original lifetime",
				func(c *Config) value { return durationOf(&c.ExpiryGrace) }},
			{"drill", "make the data directory a drill until ursula ctl promote: no subscription deliveries, expiry, retention or compaction by key; standalone nodes only",
				func(c *Config) value { return boolOf(&c.Drill) }},
		}},
		{"HTTP", []key{
			{"cors-origin", "comma-separated origins allowed to read and write from a browser; https://*.example.com matches subdomains, * matches all; auto: all with auth, otherwise only pages on loopback",
				func(c *Config) value { return listOf(&c.CORSOrigin) }},
			{"cors-credentials", "allow cookies and client certificates from the origins in cors-origin",
				func(c *Config) value { return boolOf(&c.CORSCredentials) }},
			{"cache", "which caches may store catch-up reads: public (any), private (only the client's) or off",
				func(c *Config) value { return oneOf(&c.Cache, CachePublic, CachePrivate, CacheOff) }},
			{"compress", "compress JSON and text with gzip for clients that accept it, and appends between servers: on or off",
				func(c *Config) value { return oneOf(&c.Compress, CompressOn, CompressOff) }},
			{"compress-sse", "also compress SSE for browsers, curl and httpx, which can break backends that relay it",
				func(c *Config) value { return boolOf(&c.CompressSSE) }},
			{"long-poll-timeout", "maximum time a long-poll waits for new data",
				func(c *Config) value { return durationOf(&c.LongPollTimeout) }},
			{"sse-rotate", "maximum duration of an SSE connection, after which the client reconnects",
				func(c *Config) value { return durationOf(&c.SSERotate) }},
			{"sse-heartbeat", "interval between heartbeats on an idle SSE connection",
				func(c *Config) value { return durationOf(&c.SSEHeartbeat) }},
			{"http-front", "parser for small HTTP/1.1 requests: fast (built in, uses less CPU) or standard (Go's net/http)",
				func(c *Config) value { return oneOf(&c.HTTPFront, HTTPFast, HTTPStandard) }},
			{"allow-loopback-webhooks", "allow webhooks to localhost and loopback addresses, also by http",
				func(c *Config) value { return boolOf(&c.AllowLoopbackWebhooks) }},
		}},
		{"Limits", []key{
			{"max-body", "maximum size of a request body (413 if exceeded); lower by default with little memory",
				func(c *Config) value { return sizeOf(&c.Limits.Body) }},
			{"max-inflight-bytes", "maximum memory for request bodies (503 if exceeded); lower by default with little memory",
				func(c *Config) value { return sizeOf(&c.Limits.InflightBytes) }},
			{"max-header-bytes", "maximum size of the request line and headers (431 if exceeded)",
				func(c *Config) value { return sizeOf(&c.Limits.HeaderBytes) }},
			{"max-answer-bytes", "maximum memory for response bodies (503 if exceeded); lower by default with little memory",
				func(c *Config) value { return sizeOf(&c.Limits.AnswerBytes) }},
			{"page-bytes", "maximum size of the response to one catch-up read",
				func(c *Config) value { return sizeOf(&c.Limits.PageBytes) }},
			{"max-connections", "maximum number of client connections (503 if exceeded); 0: derived from the memory and the open file limit",
				func(c *Config) value { return intOf(&c.Limits.Connections) }},
			{"max-waiters", "maximum number of long-poll and SSE readers (429 if exceeded); lower by default with little memory",
				func(c *Config) value { return intOf(&c.Limits.Waiters) }},
			{"max-streams", "maximum number of streams on a node (429 if exceeded); 0: as many as the data volume has room for, and at least a million",
				func(c *Config) value { return intOf(&c.Limits.Streams) }},
			{"max-producers", "maximum number of idempotent producers tracked per stream; a new one evicts the least recently used, or gets 429 if all wrote within 10 minutes",
				func(c *Config) value { return intOf(&c.Limits.Producers) }},
		}},
		{"Shutdown", []key{
			{"drain-delay", "how long to fail /readyz but keep serving after SIGTERM, so that load balancers notice; defaults to 12s with health-listen",
				func(c *Config) value { return durationOf(&c.DrainDelay) }},
			{"drain-timeout", "maximum time to wait for open requests during shutdown",
				func(c *Config) value { return durationOf(&c.DrainTimeout) }},
		}},
		{"Logs, metrics and traces", []key{
			{"log-level", "minimum log level: debug, info, warn or error",
				func(c *Config) value { return levelOf(&c.Log.Level) }},
			{"log-format", "log format: text or json",
				func(c *Config) value { return oneOf(&c.Log.Format, LogText, LogJSON) }},
			{"otlp-endpoint", "base URL of an OTLP/HTTP collector for traces; empty: no tracing",
				func(c *Config) value { return textOf(&c.Traces.Endpoint) }},
			{"otlp-secret", "file with the value of a secret header for otlp-endpoint; empty: none",
				func(c *Config) value { return textOf(&c.Traces.Secret) }},
			{"otlp-secret-header", "name of the header for otlp-secret; empty: Authorization",
				func(c *Config) value { return textOf(&c.Traces.SecretHeader) }},
			{"otlp-metrics", "interval for also exporting metrics to otlp-endpoint; 0s: never",
				func(c *Config) value { return durationOf(&c.Traces.Metrics) }},
			{"trace-sample", "fraction of requests to trace, unless the client sends traceparent; auto: at most one trace a second on average, whatever clients send",
				func(c *Config) value { return sampleOf(&c.Traces.Sample) }},
			{"pprof", "serve /debug/pprof on the admin address",
				func(c *Config) value { return boolOf(&c.Pprof) }},
		}},
		{hiddenGroup, []key{
			{"clock-offset", "offset added to the system clock, for tests",
				func(c *Config) value { return durationOf(&c.ClockOffset) }},
		}},
	}
}
