package sim

import (
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/config/configtest"
	"ursula/core/cold"
	backups "ursula/core/cold/backup"
	"ursula/core/node/setup"
)

// variation is a feature that draws some settings. It has a random source of its own, so it changes
// no other draw of a seed.
type variation struct {
	feature string
	share   int // one seed in so many has it
	draw    func(*Plan, *rand.Rand)
}

func variations() []variation {
	return []variation{
		{"setting/backup schedule", 2, drawSchedules},
		{"setting/zones", 3, drawZones},
		{"setting/compression", 2, drawCompression},
		{"setting/journal shards", 2, drawJournalShards},
		{"setting/watermarks", 3, drawWatermarks},
		{"setting/disk pressure", 3, drawDiskPressure},
		{"setting/retention", 2, drawRetention},
		{"setting/shutdown", 4, drawShutdown},
	}
}

// fitSettings applies the variations of the plan's mix.
func fitSettings(p Plan) Plan {
	for _, v := range variations() {
		if p.Mix.Has(v.feature, v.share) {
			v.draw(&p, p.Rand("values of "+v.feature))
		}
	}
	return p
}

// recordVariations lets the reduction of a failure turn the variations off.
func (c *Cluster) recordVariations() {
	for _, v := range variations() {
		if c.uses(v.feature, v.share) {
			c.Count(v.feature, 1)
		}
	}
}

// drawSchedules draws schedules that rotate within a seed. In half of the clusters the members
// differ, and some may have no schedule.
func drawSchedules(p *Plan, r *rand.Rand) {
	usual := backups.Schedule{Interval: backups.MinInterval, Keep: pick(r, 1, 1, 2)}
	generous := backups.Schedule{Interval: pick(r, usual.Interval, 2*usual.Interval), Keep: usual.Keep + 1}
	switch r.IntN(4) {
	case 0:
		p.Choices.Backups = []backups.Schedule{usual, generous}
	case 1:
		p.Choices.Backups = []backups.Schedule{usual, generous, config.Default().Backups}
	default:
		p.Choices.Backups = []backups.Schedule{usual}
	}
}

// drawZones draws zones of unequal sizes. Some members may have none.
func drawZones(p *Plan, r *rand.Rand) {
	p.Choices.Zones = pick(r, []string{"a", "b"}, []string{"a", "b", "c"}, []string{"a", "b", "c", ""})
}

func drawCompression(p *Plan, _ *rand.Rand) {
	p.Choices.Compress = []config.Compress{config.CompressOn, config.CompressOff}
	p.Choices.ColdCompress = []config.ColdCompress{
		config.ColdCompressAuto, config.ColdCompressOn, config.ColdCompressOff,
	}
}

// drawJournalShards stays within Plan.Shards, from which the limit of a journal's size follows.
func drawJournalShards(p *Plan, _ *rand.Rand) { p.Choices.JournalShards = []int{1, p.Shards} }

// drawWatermarks leaves as much memory above the flush and eviction watermarks as the defaults do,
// because a burst of appends must fit there. Saturation has watermarks of its own.
func drawWatermarks(p *Plan, r *rand.Rand) {
	if p.UploadTime > 0 {
		return
	}
	hot := &p.Config.Hot
	hot.FlushAt = pick(r, 0.02, 0.1, 0.3)
	hot.EvictAt = hot.FlushAt + pick(r, 0.01, 0.25)
	hot.RejectAt = pick(r, 0.8, 1)
}

func drawDiskPressure(p *Plan, r *rand.Rand) {
	low := pick[int64](r, 16<<20, 1<<30)
	p.Config.Room = setup.Room{Low: low, High: pick(r, low+1, 4*low)}
}

func drawRetention(p *Plan, r *rand.Rand) {
	p.Config.ExpiryGrace = pick(r, 0, time.Second, time.Minute)
	p.Config.Cold.EraseWithin = pick(r, cold.MinEraseWithin, cold.MaxEraseWithin)
}

func drawShutdown(p *Plan, r *rand.Rand) {
	p.Config.DrainDelay = pick(r, 0, 2*time.Second)
	p.Config.DrainTimeout = pick(r, 5*time.Second, 20*time.Second)
}

// undrawnSettings maps each reason to the settings of `ursula serve` that no seed draws for it.
func undrawnSettings() map[string][]string {
	return map[string][]string{
		"it only names a simulated machine, its ports or its directory": {
			"listen", "admin-listen", "health-listen", "admin-hosts", "public-url", "data", "node-id",
		},
		"the simulation has no TLS; the tests on real processes cover it": {
			"tls-cert", "tls-key", "cluster-cert", "cluster-key", "cluster-ca", "cluster-insecure",
		},
		"the simulation has no authentication; the tests on real processes cover it": {
			"auth", "insecure", "auth-tokens", "policy", "url-key", "trusted-proxies", "trusted-scrapers",
			"auth-issuer", "auth-audience", "auth-audience-claim", "auth-subject-claim", "auth-groups-claim",
			"auth-jwks-url", "auth-jwks-refresh", "auth-leeway",
		},
		"only the S3 adapter reads it, and the simulated store replaces the adapter": {
			"s3-endpoint", "s3-region", "s3-path-style", "s3-kms-key",
		},
		"another value gives up what the clients check: durability, expiry or deliveries": {
			"engine", "drill", "allow-loopback-webhooks",
		},
		"it changes only the headers, the encoding or the pages that browsers get": {
			"console", "cors-origin", "cors-credentials", "cache", "compress-sse",
		},
		"it only times the responses to live readers": {
			"long-poll-timeout", "sse-rotate", "sse-heartbeat",
		},
		"a limit that the clients reach refuses requests, which they report as an outage": {
			"max-header-bytes", "max-connections", "max-streams", "max-producers",
		},
		"it is hidden, and a fault draws it when it restarts a server": {"clock-offset"},
		"it changes only diagnostics, and the watch reads the log": {
			"log-level", "log-format", "otlp-endpoint", "otlp-secret", "otlp-secret-header", "otlp-metrics",
			"trace-sample", "pprof",
		},
	}
}

// TestEverySettingIsDrawnOrExcused compares the settings of `ursula serve` with those that the
// nodes of some seeds would start with.
func TestEverySettingIsDrawnOrExcused(t *testing.T) {
	drawn, excused := observeSettings(t), map[string]bool{}
	for _, names := range undrawnSettings() {
		for _, name := range names {
			isDrawn, exists := drawn[name]
			if !exists || isDrawn {
				t.Errorf("remove %s from undrawnSettings: it is drawn, or is no setting", name)
			}
			excused[name] = true
		}
	}
	var varied []string
	for _, name := range slices.Sorted(maps.Keys(drawn)) {
		if drawn[name] {
			varied = append(varied, name)
		} else if !excused[name] {
			t.Errorf("no seed draws --%s: add it to variations, or give the reason in undrawnSettings", name)
		}
	}
	t.Logf("%d settings are excused, and %d are drawn: %s", len(excused), len(varied), strings.Join(varied, ", "))
}

// observeSettings reports for each setting whether its value on the first node depends on the seed.
func observeSettings(t *testing.T) map[string]bool {
	const seeds = 100
	loaded := configtest.Load(t)
	first, drawn := map[string]string{}, map[string]bool{}
	for seed := range uint64(seeds) {
		p := NewSwarmPlan(seed, time.Minute)
		p.Dense = seed%2 == 0
		cluster := newCluster(fitModes(p), "", nil, io.Discard, io.Discard)
		loaded.Config = cluster.Nodes()[0].settings()
		for line := range strings.Lines(loaded.TOML()) {
			name, value, isSetting := strings.Cut(line, " = ")
			if !isSetting || strings.HasPrefix(line, "#") {
				continue
			}
			if seed == 0 {
				first[name] = value
			}
			drawn[name] = drawn[name] || value != first[name]
		}
	}
	return drawn
}
