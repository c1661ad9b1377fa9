// Package config is the configuration of `ursula serve`: one typed value, loaded
// from flags, the environment, a TOML file and defaults, in that order of precedence.
//
// Every key is described once, in keys.go. Flags, environment names, file keys, the printed form
// and docs/reference/configuration.md derive from that table, and all sources share one parser per
// key. Unknown keys are refused, and all problems are reported together.
//
// The package that uses a value owns its default; Default collects them. This package opens neither
// a data directory nor a socket, and reads the environment and the file only in Load.
package config

import (
	"io"
	"log/slog"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/core/base/redact"
	"ursula/core/cold"
	"ursula/core/cold/backup"
	"ursula/core/feed"
	"ursula/core/httpapi"
	"ursula/core/node/setup"
	"ursula/core/storage/journal"
	"ursula/core/stream"
	"ursula/infra/credentials/jwt"
)

// LogFormat is the encoding of log records.
type LogFormat string

// The formats of a log record.
const (
	LogText LogFormat = "text"
	LogJSON LogFormat = "json"
)

// Cache is the first word of Cache-Control on catch-up reads: who may keep a copy.
type Cache string

// The caches that may keep catch-up reads.
const (
	CachePublic  Cache = "public"
	CachePrivate Cache = "private"
	CacheOff     Cache = "off"
)

// StaleReads says what an edge answers while no node has confirmed the streams of the store for a
// minute.
type StaleReads string

// The answers to such reads: 503, or what was confirmed last, with its age.
const (
	StaleRefuse StaleReads = "refuse"
	StaleServe  StaleReads = "serve"
)

// Auth says how clients authenticate.
type Auth string

// The authentication modes.
const (
	AuthNone   Auth = "none"   // clients may do everything
	AuthTokens Auth = "tokens" // clients need a token from a file
	AuthJWT    Auth = "jwt"    // clients need a token from an issuer or a file
)

// Compress says whether answers, and appends between servers, are compressed.
type Compress string

// The choices for compression.
const (
	CompressOn  Compress = "on"
	CompressOff Compress = "off"
)

// ColdCompress says whether new cold objects are compressed.
type ColdCompress string

// The choices for cold objects. ColdCompressAuto means ColdCompressOn.
const (
	ColdCompressAuto ColdCompress = "auto"
	ColdCompressOn   ColdCompress = "on"
	ColdCompressOff  ColdCompress = "off"
)

// HTTPFront names what parses small HTTP/1.1 requests.
type HTTPFront string

// The HTTP fronts.
const (
	HTTPFast     HTTPFront = "fast"     // a parser of our own; net/http gets the other requests
	HTTPStandard HTTPFront = "standard" // net/http, which gets every request
)

// Config has all settings of `ursula serve`. One that Load returned has passed Validate. It may be
// copied and shared, but not changed.
type Config struct {
	Listen      string  // host:port of the protocol
	TLS         TLSPair // certificate and key for Listen; empty: plain TCP
	AdminListen string  // host:port of health, metrics and pprof
	AdminHosts  string  // host names, separated by commas, under which it is reached
	Console     Console
	// PublicURL is the base of callback URLs and of the key set; empty: the address at which a
	// request arrived.
	PublicURL  string
	HTTPFront  HTTPFront
	CORSOrigin string // origins of pages, separated by commas, or * or auto

	CORSCredentials bool   // browsers may send cookies from these pages
	TrustedProxies  string // networks, separated by commas
	TrustedScrapers string // networks that read metrics without a credential, separated by commas
	HealthListen    string // host:port of health checks alone; empty: none

	Cache       Cache
	Compress    Compress
	CompressSSE bool

	Data          string // directory of journal, snapshots and cold objects
	Engine        setup.Engine
	Groups        int             // 0: one for each core; fixed once Data has been created
	SegmentBytes  int64           // size of one journal segment
	JournalShards int             // most journal shards; 0: by the number of cores
	Room          setup.Room      // free disk space that a member needs to lead; zero: the default
	Backups       backup.Schedule // scheduled backups; off without an interval
	Drill         bool            // run without deliveries, expiry, retention and compaction by key

	LongPollTimeout time.Duration
	SSERotate       time.Duration // age at which a live connection is ended cleanly
	SSEHeartbeat    time.Duration // silence after which a comment is sent
	ExpiryGrace     time.Duration // longest time that an expired stream's bytes are kept
	// DrainDelay is how long /readyz fails after SIGTERM while requests are still served.
	DrainDelay   time.Duration
	DrainTimeout time.Duration // longest wait for open requests after SIGTERM

	Access  Access
	Cluster Cluster
	// Nodes gives an edge the host:port of some nodes' cluster ports, separated by commas.
	Nodes   string
	Forward string     // base URLs of edges or nodes, separated by commas; for a Lambda function
	Stale   StaleReads // an edge's policy for stale reads
	Hot     Hot
	Cold    Cold
	Limits  Limits
	Log     Log
	Traces  Traces

	Memory int64 // bytes for which FitMemory has chosen the defaults; 0 until then
	// SystemMemory is the system's limit, of which GOMEMLIMIT or files in a tmpfs may leave only
	// Memory. Set it before FitMemory. 0 means Memory.
	SystemMemory int64

	AllowLoopbackWebhooks bool
	Pprof                 bool
	ClockOffset           time.Duration // added to what the system's clock says; for tests
}

// Access configures authentication and authorization.
type Access struct {
	Auth     Auth
	Insecure bool   // allow AuthNone even if other hosts can connect
	Tokens   string // file with tokens
	Policy   string // file with rules; empty: any token of Tokens may use all streams
	URLKey   string // file with the secrets of signed URLs; empty: there are none

	Issuer string // URL of the OpenID Connect issuer
	// Audience lists the audiences, one of which a token must name, separated by commas or as a
	// TOML array; "*" accepts any.
	Audience string
	Subject  string // claim
	Groups   string // claim

	AudienceClaim string        // empty: "aud"
	KeysURL       string        // URL of the issuer's key set; empty: found by discovery
	KeysRefresh   time.Duration // time between fetches of the key set; 0: a minute
	Leeway        time.Duration // allowed issuer clock skew; 0: ten seconds; NoLeeway: none
}

// enabled returns the names of the settings that restrict access.
func (a Access) enabled() []string {
	switch {
	case a.Auth == AuthNone:
		return nil
	case a.Policy == "":
		return []string{"auth"}
	}
	return []string{"auth", "policy"}
}

// Cluster is how this node takes part in a cluster. Without Listen it does not.
type Cluster struct {
	NodeID string   // this node's name in the cluster
	Listen string   // host:port for the other nodes; empty: a standalone node
	Peers  Peers    // the initial members, this node included
	TLS    TLSFiles // empty: plain TCP
	// Insecure allows plain TCP at an address that other hosts can reach.
	Insecure bool

	Replicas int    // replicas per group, if more members than that share a store
	Zone     string // failure domain of this node; empty: it is not known
	// ReplaceAfter is how long a member may be unreachable before its replicas are reassigned.
	ReplaceAfter time.Duration
}

// Enabled says whether the node takes part in a cluster.
func (c Cluster) Enabled() bool { return c.Listen != "" }

// TLSPair names the PEM files of a server's certificate and its key: both or none.
type TLSPair struct{ Cert, Key string }

// Enabled says whether there is TLS.
func (p TLSPair) Enabled() bool { return p.Cert != "" }

// TLSFiles name the PEM files of mutual TLS between nodes: all or none.
type TLSFiles struct{ Cert, Key, CA string }

// Hot is a node's memory budget for recent bytes. The watermarks are fractions of Bytes: FlushAt <
// EvictAt < RejectAt.
type Hot struct {
	Bytes    int64
	FlushAt  float64 // older bytes are moved to the cold store
	EvictAt  float64 // bytes that are already cold leave memory
	RejectAt float64 // appends are answered 503 with Retry-After
}

// Cold configures cold storage.
type Cold struct {
	Store coldstore.Description // object store; without URL: the directory cold in Data
	// Local is set by --cold local: the directory in Data is chosen on purpose, also in place of
	// another store.
	Local    bool
	Interval time.Duration // time between checkpoints
	Grace    time.Duration // delay before unreferenced objects are deleted
	Compress ColdCompress

	EraseWithin time.Duration // the deadline for deleted bytes; 0: the default

	CacheBytes int64 // disk cache for objects in S3; 0: none
}

// Limits bounds what clients can make the server hold.
type Limits struct {
	Body          int64 // bytes of one request body
	InflightBytes int64 // bytes of all request bodies that are not yet acknowledged
	HeaderBytes   int64 // bytes of one request's line and headers
	Connections   int   // client connections; 0: what the process's open file limit allows
	PageBytes     int64 // bytes of one catch-up read
	AnswerBytes   int64 // bytes of all answers that are in memory
	Waiters       int   // live readers of the node
	Streams       int   // streams of the node; 0: as many as its volume holds
	CacheStreams  int   // idle ones in memory
	Producers     int   // producers that one stream remembers
}

// Log is what is logged, and how.
type Log struct {
	Level  slog.Level
	Format LogFormat
}

// Traces configures the export of traces and metrics.
type Traces struct {
	Endpoint string        // base URL of a collector that speaks OTLP over HTTP; empty: no tracing
	Sample   float64       // fraction to trace of the requests without traceparent, or SampleAuto
	Metrics  time.Duration // time between metric exports to the same collector; 0: none

	Secret       string // file with the value of a header for the collector; empty: none
	SecretHeader string // name of that header; empty: Authorization

	// These have no settings; only OTEL_* variables change them.
	TracesURL, MetricsURL string // overrides for the paths below Endpoint
	XRay                  bool   // a Lambda function sends its spans to AWS X-Ray
	NoTraces              bool
	IgnoreParent          bool // Sample also applies to requests with traceparent
}

// SampleAuto, as Traces.Sample, has a server start at most one trace a second, whatever its clients
// ask for.
const SampleAuto = -1.0

// Enabled says whether any request is traced.
func (t Traces) Enabled() bool {
	return !t.NoTraces && (t.Endpoint != "" || t.TracesURL != "" || t.XRay)
}

// Default returns the configuration without flags, environment and file, for a machine with
// AmpleMemory.
func Default() Config {
	return Config{
		Listen:          "127.0.0.1:4437",
		AdminListen:     "127.0.0.1:4438",
		HTTPFront:       HTTPFast,
		Console:         ConsoleAuto,
		CORSOrigin:      autoOrigins,
		Cache:           CachePublic,
		Stale:           StaleRefuse,
		Compress:        CompressOn,
		Data:            "./data",
		Engine:          setup.RaftWAL,
		SegmentBytes:    journal.DefaultSegmentBytes,
		LongPollTimeout: httpapi.DefaultLongPoll,
		SSERotate:       httpapi.DefaultRotate,
		SSEHeartbeat:    httpapi.DefaultHeartbeat,
		ExpiryGrace:     24 * time.Hour,
		DrainTimeout:    10 * time.Second,
		Hot:             Hot{Bytes: 256 * mib, FlushAt: 0.5, EvictAt: 0.75, RejectAt: 1},
		Cold:            Cold{Interval: 5 * time.Minute, Grace: time.Hour, Compress: ColdCompressAuto, CacheBytes: gib, EraseWithin: cold.DefaultEraseWithin},
		Backups:         backup.Schedule{Keep: defaultBackupKeep},
		Limits: Limits{
			Body:          httpapi.DefaultMaxBody,
			InflightBytes: httpapi.DefaultInFlight,
			HeaderBytes:   64 * kib,
			PageBytes:     httpapi.DefaultPageBytes,
			AnswerBytes:   httpapi.DefaultAnswers,
			Waiters:       feed.DefaultWatches,
			CacheStreams:  setup.DefaultCacheStreams,
			Producers:     stream.DefaultMaxProducers,
		},
		Access:  Access{Auth: AuthNone, Subject: "sub", Groups: "groups", AudienceClaim: "aud", KeysRefresh: jwt.DefaultRefresh, Leeway: defaultLeeway},
		Cluster: Cluster{NodeID: setup.DefaultNodeID, Replicas: 3, ReplaceAfter: 10 * time.Minute},
		Traces:  Traces{Sample: SampleAuto},
		Log:     Log{Level: slog.LevelInfo, Format: LogText},
	}
}

// Console says at which addresses the console for browsers is.
type Console string

// The places of the console.
const (
	// ConsoleAuto serves the console at the admin address, and the public one if clients must
	// authenticate.
	ConsoleAuto   Console = "auto"
	ConsoleAdmin  Console = "admin"  // the admin address
	ConsolePublic Console = "public" // both
	ConsoleOff    Console = "off"
)

// ConsoleAtAdmin reports whether the admin address serves the console. The console reads and writes
// streams, so without authentication that requires a loopback address or Insecure.
func (c Config) ConsoleAtAdmin() bool {
	return c.Console != ConsoleOff && (c.Access.Auth != AuthNone || c.Access.Insecure || isLoopback(c.AdminListen))
}

// ConsoleAtPublic reports whether the console is at the public address.
func (c Config) ConsoleAtPublic() bool {
	return c.Console == ConsolePublic || c.Console == ConsoleAuto && c.Access.Auth != AuthNone
}

// PlaceFiles maps the path of each file that c names, so that remote files can be replaced by local
// copies.
func (c *Config) PlaceFiles(place func(path string) string) {
	for _, path := range []*string{
		&c.TLS.Cert, &c.TLS.Key, &c.Access.Tokens, &c.Access.Policy, &c.Access.URLKey,
		&c.Cluster.TLS.Cert, &c.Cluster.TLS.Key, &c.Cluster.TLS.CA,
	} {
		*path = place(*path)
	}
}

// Logger returns a logger that writes to w. It removes queries and user information from all URLs.
func (l Log) Logger(w io.Writer) *slog.Logger {
	opts := &slog.HandlerOptions{Level: l.Level, ReplaceAttr: redactURLs(redact.NewTexts())}
	if l.Format == LogJSON {
		return slog.New(slog.NewJSONHandler(w, opts))
	}
	return slog.New(slog.NewTextHandler(w, opts))
}

func redactURLs(texts redact.Texts) func([]string, slog.Attr) slog.Attr {
	return func(_ []string, a slog.Attr) slog.Attr {
		if kind := a.Value.Kind(); kind == slog.KindString || kind == slog.KindAny {
			if text := a.Value.String(); texts.Redact(text) != text {
				a.Value = slog.StringValue(texts.Redact(text))
			}
		}
		return a
	}
}

// Responses returns the options of the protocol that say how responses look, for nodes, edges and
// the Lambda alike.
func (c Config) Responses() httpapi.Options {
	return httpapi.Options{
		Private:            c.Cache == CachePrivate,
		Uncached:           c.Cache == CacheOff,
		Uncompressed:       c.Compress == CompressOff,
		Origins:            c.CORSOrigins(),
		RefuseForeignReads: c.Access.Auth == AuthNone,
		Credentials:        c.CORSCredentials,
		PublicURL:          c.PublicURL,
		CompressSSE:        c.CompressSSE,
		AccessSettings:     c.Access.enabled(),
	}
}
