package server_test

import (
	"context"
	"io"
	"log/slog"
	"net/url"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/server"
	"ursula/core/node/setup"
)

// The functions of the releases, with their signatures.
var (
	_ func(context.Context, config.Config, *slog.Logger, io.Writer) error = server.Run
	_ *server.Server

	_ = []func(*pflag.FlagSet){config.AddFlags, config.AddEdgeFlags, config.AddStoreFlags}
	_ = []func(config.Config) bool{config.Config.Edge, config.Config.ConsoleAtAdmin, config.Config.ConsoleAtPublic}
	_ = []func(config.Config) []string{config.Config.NodeAddresses, config.Config.CORSOrigins, config.Config.AdminNames}
	_ = []any{config.Cluster.Enabled, config.TLSPair.Enabled, config.Traces.Enabled, config.ErrNoNodes}

	_ func(*pflag.FlagSet) (config.Loaded, error)                 = config.Load
	_ func() (config.Config, error)                               = config.LoadLambda
	_ func(*pflag.FlagSet, string) (coldstore.Description, error) = config.LoadStore
	_ func(config.Loaded) string                                  = config.Loaded.TOML
	_ func(config.Log, io.Writer) *slog.Logger                    = config.Log.Logger
	_ func(config.Peers) map[string]string                        = config.Peers.Addresses
	_ func(*config.Config, func(string) string)                   = (*config.Config).PlaceFiles
	_ func(config.Config) []*url.URL                              = config.Config.Forwards
	_ func(config.Config) config.Room                             = config.Config.LeadRoom
	_ func(config.Config) config.ResponseOptions                  = config.Config.Responses
)

// The fields and constants that release 0.2 added.
var _ = config.Config{
	TLS:             config.TLSPair{Cert: "", Key: ""},
	AdminHosts:      "",
	Console:         config.ConsoleAuto,
	HTTPFront:       config.HTTPFast,
	CORSCredentials: true,
	TrustedProxies:  "",
	HealthListen:    "",
	Cache:           config.CacheOff,
	Compress:        config.CompressOn,
	Engine:          setup.RaftWAL,
	Room:            setup.Room{},
	ExpiryGrace:     time.Hour,
	Nodes:           "",
	Forward:         "",
	Stale:           config.StaleServe,
	Access: config.Access{
		Auth: config.AuthJWT, Insecure: true, Tokens: "", Policy: "", URLKey: "", Issuer: "", Audience: "", Subject: "", Groups: "",
	},
	Cluster: config.Cluster{Replicas: 3, Zone: "", ReplaceAfter: time.Hour},
	Hot:     config.Hot{EvictAt: 0.75},
	Cold: config.Cold{
		Store:    coldstore.Description{URL: "", S3: coldstore.S3{Endpoint: "", Region: "", KMSKey: "", PathStyle: true}},
		Interval: time.Minute, Grace: time.Hour, CacheBytes: 1,
	},
	Limits: config.Limits{Connections: 1, PageBytes: 1, AnswerBytes: 1, Streams: 1},
	Traces: config.Traces{Metrics: time.Minute},
}

// stopAtGreeting cancels a server as soon as it serves.
type stopAtGreeting context.CancelFunc

func (stop stopAtGreeting) Write(p []byte) (int, error) {
	stop()
	return len(p), nil
}

// TestAProgramOfTheFirstReleaseRuns sets every field that release 0.1 had.
func TestAProgramOfTheFirstReleaseRuns(t *testing.T) {
	c := config.Default()
	c.Listen, c.AdminListen, c.PublicURL, c.CORSOrigin, c.Cache = "127.0.0.1:0", "127.0.0.1:0", "", "*", config.CachePrivate
	c.Data, c.Engine, c.Groups, c.SegmentBytes, c.Room = t.TempDir(), config.EngineMemory, 2, 64<<20, config.Room{Low: 0, High: 0}
	c.LongPollTimeout, c.SSERotate, c.SSEHeartbeat, c.DrainTimeout = 30*time.Second, time.Minute, 15*time.Second, 10*time.Second
	c.Cluster.NodeID, c.Cluster.Listen, c.Cluster.Peers, c.Cluster.TLS = "1", "", config.Peers(""), config.TLSFiles{Cert: "", Key: "", CA: ""}
	c.Hot = config.Hot{Bytes: 256 << 20, FlushAt: 0.5, ShedAt: 0.75, RejectAt: 1}
	c.Limits.Body, c.Limits.InflightBytes, c.Limits.HeaderBytes, c.Limits.Waiters, c.Limits.Producers = 1<<20, 64<<20, 64<<10, 1000, 1000
	c.Log, c.Traces = config.Log{Level: slog.LevelInfo, Format: config.LogJSON}, config.Traces{Endpoint: "", Sample: 0.01}
	c.AllowLoopbackWebhooks, c.Pprof, c.ClockOffset = false, false, 0
	if err := c.Validate(); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	if err := server.Run(ctx, c, slog.New(slog.DiscardHandler), stopAtGreeting(stop)); err != nil || ctx.Err() == nil {
		t.Errorf("Run returned %v; it served: %t", err, ctx.Err() != nil)
	}
}
