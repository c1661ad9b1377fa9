package otel

import (
	"context"
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"ursula/core/base/invariants"
	"ursula/core/base/pacer"
	"ursula/core/objstore/observed"
	"ursula/infra/otel/otlp"
)

// metricDef defines a metric that is read from a Snapshot. The exporter derives its name from name,
// unit and kind: ursula.hot in bytes becomes ursula_hot_bytes, and a counter ends in _total.
type metricDef struct {
	name    string
	unit    string // UCUM unit: "By" is bytes, "{stream}" counts streams
	counter bool   // true for a counter, false for a gauge
	help    string
	value   func(*Snapshot) int64
}

// bytes is the unit of bytes in UCUM.
const bytes = "By"

// nanoseconds is the unit of a counter that is exported in seconds, with fractions.
const nanoseconds = "ns"

// catalog lists the unlabelled metrics of a node, or of an edge, which stores no streams. The names
// are public: changing one breaks dashboards.
func catalog(edge bool) []metricDef {
	all := slices.Concat(clientMetrics(), storeMetrics(), cacheMetrics(), healthMetrics(edge))
	if edge {
		return all
	}
	return slices.Concat(all, stateMetrics(), journalMetrics(), flushMetrics(), coldMetrics())
}

func clientMetrics() []metricDef {
	return []metricDef{
		{"ursula.ready", "", false, "1 while /readyz is 200, else 0.",
			func(s *Snapshot) int64 { return oneIf(s.Ready) }},
		{"ursula.log.dropped", "{line}", true, "Log lines lost because standard error was blocked or failed.",
			func(s *Snapshot) int64 { return s.LogDropped }},
		{"ursula.live.readers", "{reader}", false, "Open long-polls and SSE connections.",
			func(s *Snapshot) int64 { return s.LiveReaders }},
		{"ursula.tail.watches", "{watch}", false, "Watches of stream tails, by live readers and others.",
			func(s *Snapshot) int64 { return s.TailWatches }},
		{"ursula.awareness.channels", "{channel}", false, "Awareness channels in use.",
			func(s *Snapshot) int64 { return s.Awareness.Channels }},
		{"ursula.awareness.memory", "By", false, "Memory of retained awareness messages.",
			func(s *Snapshot) int64 { return s.Awareness.Bytes }},
		{"ursula.awareness.posted", "{message}", true, "Awareness messages that clients have posted here.",
			func(s *Snapshot) int64 { return int64(s.Awareness.Posted) }},
		{"ursula.awareness.received", "{message}", true, "Awareness messages received from other servers.",
			func(s *Snapshot) int64 { return int64(s.Awareness.Received) }},
		{"ursula.awareness.refused", "{request}", true, "Awareness requests refused at a limit of rate, channels or memory.",
			func(s *Snapshot) int64 { return int64(s.Awareness.Refused) }},
		{"ursula.awareness.dropped", "{message}", true, "Awareness messages lost between servers, for lack of room or of a connection.",
			func(s *Snapshot) int64 { return int64(s.Awareness.Dropped) }},
		{"ursula.connections", "{connection}", false, "Open connections of clients.",
			func(s *Snapshot) int64 { return int64(s.Connections.Open) }},
		{"ursula.connections.limit", "{connection}", false, "Maximum number of open client connections.",
			func(s *Snapshot) int64 { return s.ConnectionLimit }},
		{"ursula.connections.evicted", "{connection}", true, "Connections closed to make room for new ones: idle, or of the client that has most.",
			func(s *Snapshot) int64 { return int64(s.Connections.Evicted) }},
		{"ursula.connections.refused", "{connection}", true, "Connections above the limit that were answered 503.",
			func(s *Snapshot) int64 { return int64(s.Connections.Refused) }},
		{"ursula.access.refused", "{request}", true, "Requests denied by access control: 401, 403, 404 for hidden streams, and 429.",
			func(s *Snapshot) int64 { return s.AccessRefused }},
		{"ursula.issuer.keys_missing", "", false, "1 while the server has no keys of the identity provider and refuses all of its tokens, else 0.",
			func(s *Snapshot) int64 { return oneIf(s.KeysMissing) }},
	}
}

func stateMetrics() []metricDef {
	return []metricDef{
		{"ursula.groups", "{group}", false, "Groups on this server.",
			func(s *Snapshot) int64 { return int64(s.Node.Groups) }},
		{"ursula.groups.leading", "{group}", false, "Groups that this server leads.",
			func(s *Snapshot) int64 { return int64(s.Node.Leading) }},
		{"ursula.streams", "{stream}", false, "Streams in the groups on this server.",
			func(s *Snapshot) int64 { return int64(s.Node.Streams) }},
		{"ursula.streams.limit", "{stream}", false, "Number of streams at which creating another one gets 429.",
			func(s *Snapshot) int64 { return s.Node.StreamLimit }},
		{"ursula.streams.usage", "%", false, "Use of the nearest limit on creating streams, which get 429 at 100.",
			func(s *Snapshot) int64 { return s.Node.StreamUsage }},
		{"ursula.streams.expired", "{stream}", false, "Expired streams that are kept in case the clock is wrong.",
			func(s *Snapshot) int64 { return int64(s.Node.Expired) }},
		{"ursula.streams.cached", "{stream}", false, "Entries of streams in memory, including tombstones.",
			func(s *Snapshot) int64 { return s.Node.Cached }},
		{"ursula.state.memory", bytes, false, "Estimated memory of the entries of streams and of subscriptions.",
			func(s *Snapshot) int64 { return s.Node.State }},
		{"ursula.lists.memory", bytes, false, "Estimated memory of the lists of cold objects, and of deleted forks that have yet to release their sources.",
			func(s *Snapshot) int64 { return s.Node.Lists }},
		{"ursula.index", bytes, false, "Disk space of the stream index.",
			func(s *Snapshot) int64 { return s.Node.Index.Bytes }},
		{"ursula.index.reads", "{read}", true, "Lookups in a table of the stream index.",
			func(s *Snapshot) int64 { return int64(s.Node.Index.Reads) }},
		{"ursula.index.repairs", "{repair}", true, "Times that a group's damaged stream index was repaired.",
			func(s *Snapshot) int64 { return s.Node.Repairs }},
		{"ursula.clock.jumps", "{jump}", true, "Times that the clock jumped, or differed from another server's, by more than a minute.",
			func(s *Snapshot) int64 { return int64(s.Node.ClockJumps) }},
		{"ursula.subscriptions", "{subscription}", false, "Subscriptions that this server drives.",
			func(s *Snapshot) int64 { return int64(s.Subscriptions.Driven) }},
		{"ursula.subscriptions.failed", "{subscription}", false, "Subscriptions that this server drives and that cannot do their work.",
			func(s *Snapshot) int64 { return int64(s.Subscriptions.Failed) }},
		{"ursula.subscription.skipped", bytes, true, "Bytes that were trimmed or expired before a subscription had acknowledged them.",
			func(s *Snapshot) int64 { return s.Subscriptions.Skipped }},
		{"ursula.hot", bytes, false, "Memory that holds recent bytes of streams.",
			func(s *Snapshot) int64 { return s.Node.Hot }},
		{"ursula.hot.limit", bytes, false, "Hot bytes at which appends get 503.",
			func(s *Snapshot) int64 { return s.HotLimit }},
		{"ursula.unflushed", bytes, false, "Hot bytes not yet flushed to the object store.",
			func(s *Snapshot) int64 { return s.Node.Pending }},
	}
}

func journalMetrics() []metricDef {
	return []metricDef{
		{"ursula.journal.segments", "{segment}", false, "Journal segments on disk.",
			func(s *Snapshot) int64 { return int64(s.Node.Journal.Segments) }},
		{"ursula.journal.disk", bytes, false, "Size of all journal segments, prepared ones included.",
			func(s *Snapshot) int64 { return s.Node.JournalDisk }},
		{"ursula.journal.limit", bytes, false, "Size of the journal above which groups take snapshots to shorten it.",
			func(s *Snapshot) int64 { return s.Node.JournalLimit }},
		{"ursula.journal.live", bytes, false, "Journal records that a restart would still need.",
			func(s *Snapshot) int64 { return s.Node.JournalLive }},
		{"ursula.journal.records", "{record}", true, "Records written to the journal.",
			func(s *Snapshot) int64 { return int64(s.Node.Journal.Records) }},
	}
}

func flushMetrics() []metricDef {
	return []metricDef{
		{"ursula.flush.objects", "{object}", true, "Objects written by flushes.",
			func(s *Snapshot) int64 { return int64(s.Node.Flush.Objects) }},
		{"ursula.flush.object", bytes, true, "Size of the objects written by flushes.",
			func(s *Snapshot) int64 { return int64(s.Node.Flush.ObjectBytes) }},
		{"ursula.flush.stream", bytes, true, "Stream bytes written by flushes.",
			func(s *Snapshot) int64 { return int64(s.Node.Flush.StreamBytes) }},
		{"ursula.compaction.objects", "{object}", true, "Objects written by compaction.",
			func(s *Snapshot) int64 { return int64(s.Node.Flush.Compactions) }},
		{"ursula.compaction.stream", bytes, true, "Stream bytes copied by compaction.",
			func(s *Snapshot) int64 { return int64(s.Node.Flush.CompactedBytes) }},
		{"ursula.flush.commit.failures", "{failure}", true, "Flushes and sweeps whose commit failed or has an unknown outcome.",
			func(s *Snapshot) int64 { return int64(s.Node.Flush.CommitFailures) }},
		{"ursula.evicted", bytes, true, "Hot bytes evicted from memory after they were flushed.",
			func(s *Snapshot) int64 { return int64(s.Node.Flush.EvictedBytes) }},
	}
}

func coldMetrics() []metricDef {
	return []metricDef{
		{"ursula.cold.objects", "{object}", false, "Cold objects referenced by this server's groups.",
			func(s *Snapshot) int64 { return int64(s.Node.Objects) }},
		{"ursula.cold", bytes, false, "Size of the cold objects referenced by this server's groups.",
			func(s *Snapshot) int64 { return s.Node.Cold }},
		{"ursula.cold.damaged", "{read}", true, "Reads that found a cold object damaged or missing.",
			func(s *Snapshot) int64 { return s.Node.Damaged }},
		{"ursula.cold.moving", "{object}", false, "Objects still to be copied from a former object store; at least 1 while that store is needed.",
			func(s *Snapshot) int64 { return s.ObjectsToMove }},
		{"ursula.sweep.deleted", "{object}", true, "Unreferenced objects that were deleted.",
			func(s *Snapshot) int64 { return int64(s.Node.Flush.Deleted) }},
		{"ursula.sweep.orphans", "{object}", true, "Deleted objects that no group had ever referenced.",
			func(s *Snapshot) int64 { return int64(s.Node.Flush.Orphans) }},
		{"ursula.sweep.overdue", "{object}", false, "Unreferenced objects that are kept beyond --cold-grace although no backup is known to need them, and objects that compaction has failed to rewrite for a day, up to 256 for each group.",
			func(s *Snapshot) int64 { return int64(s.Node.Flush.Overdue) }},
		{"ursula.cold.missing.objects", "{object}", false, "Missing objects for which groups that this node leads delete nothing.",
			func(s *Snapshot) int64 { return int64(s.Node.Flush.Missing) }},
		{"ursula.backups.damaged", "{backup}", false, "Named backups that are damaged in a group that this node leads.",
			func(s *Snapshot) int64 { return int64(s.Node.Flush.DamagedBackups) }},
		{"ursula.backups.automatic", "{backup}", false, "Backups that a loss or a restore has left in a group that this node leads.",
			func(s *Snapshot) int64 { return int64(s.Node.Flush.AutomaticBackups) }},
		{"ursula.backup.age", "s", false, "Age of the newest complete backup that is undamaged in the groups that this node leads; 0 without one.",
			func(s *Snapshot) int64 { return int64(s.Node.Flush.BackupAge) }},
	}
}

func storeMetrics() []metricDef {
	return []metricDef{
		{"ursula.store.reads", "{call}", true, "Reads of objects, of parts of them, and of their sizes.",
			func(s *Snapshot) int64 { return int64(s.Store[observed.Get].Count + s.Store[observed.Stat].Count) }},
		{"ursula.store.read", bytes, true, "Bytes read from the object store.",
			func(s *Snapshot) int64 { return int64(s.Store[observed.Get].Bytes) }},
		{"ursula.store.puts", "{call}", true, "Objects put into the object store.",
			func(s *Snapshot) int64 { return int64(s.Store[observed.Put].Count) }},
		{"ursula.store.put", bytes, true, "Bytes put into the object store.",
			func(s *Snapshot) int64 { return int64(s.Store[observed.Put].Bytes) }},
		{"ursula.store.deletes", "{call}", true, "Deletions in the object store.",
			func(s *Snapshot) int64 { return int64(s.Store[observed.Delete].Count) }},
		{"ursula.store.lists", "{call}", true, "Listings of the object store.",
			func(s *Snapshot) int64 { return int64(s.Store[observed.List].Count) }},
		{"ursula.store.failures", "{failure}", true, "Calls to the object store that failed.",
			func(s *Snapshot) int64 { return s.Store.Failures() }},
		{"ursula.store.s3", "", false, "1 if the object store is in S3, which charges for requests, else 0.",
			func(s *Snapshot) int64 { return oneIf(s.S3) }},
	}
}

func cacheMetrics() []metricDef {
	return []metricDef{
		{"ursula.cold.cache.memory", bytes, false, "Memory used to cache cold objects from S3.",
			func(s *Snapshot) int64 { return s.Cache.MemoryBytes }},
		{"ursula.cold.cache.disk", bytes, false, "Disk space used to cache cold objects from S3.",
			func(s *Snapshot) int64 { return s.Cache.DiskBytes }},
		{"ursula.cold.cache.memory.reads", "{read}", true, "Reads of cold objects answered from memory.",
			func(s *Snapshot) int64 { return int64(s.Cache.Memory.Count) }},
		{"ursula.cold.cache.disk.reads", "{read}", true, "Reads of cold objects answered from the disk.",
			func(s *Snapshot) int64 { return int64(s.Cache.Disk.Count) }},
		{"ursula.cold.cache.misses", "{read}", true, "Reads of cold objects that had to wait for S3.",
			func(s *Snapshot) int64 { return int64(s.Cache.Waits.Count + s.Cache.Bypassed) }},
		{"ursula.cold.cache.read", bytes, true, "Bytes answered from memory and the disk.",
			func(s *Snapshot) int64 { return int64(s.Cache.Memory.Bytes + s.Cache.Disk.Bytes) }},
		{"ursula.cold.cache.hedges", "{request}", true, "Hedged requests to S3, sent because the first was slow.",
			func(s *Snapshot) int64 { return int64(s.Cache.Hedges) }},
		{"ursula.cold.cache.disk.failures", "{failure}", true, "Failed reads and writes of the disk cache.",
			func(s *Snapshot) int64 { return int64(s.Cache.DiskFailures) }},
	}
}

func healthMetrics(edge bool) []metricDef {
	all := []metricDef{
		{"ursula.health.problems", "{problem}", false, "Problems with the object store, files and certificates that this server reports.",
			func(s *Snapshot) int64 { return s.Health.Problems }},
		{"ursula.store.failing", "", false, "1 while requests of this server to the object store keep failing, else 0.",
			func(s *Snapshot) int64 { return s.Health.StoreFailing }},
		{"ursula.files.unusable", "", false, "1 while an invalid or unreadable file or secret may prevent a restart, else 0.",
			func(s *Snapshot) int64 { return s.Health.FilesUnusable }},
		{"ursula.certificate.remaining", "s", false, "Time until the first TLS certificate of this server expires. Absent without TLS.",
			func(s *Snapshot) int64 { return s.Health.CertificateRemaining }},
		{"ursula.certificate.expiring", "", false, "1 if a TLS certificate has expired or should have been renewed by now, else 0.",
			func(s *Snapshot) int64 { return s.Health.CertificateExpiring }},
	}
	if edge {
		return all
	}
	return append(all, []metricDef{
		{"ursula.store.lag", "s", false, "Age of the oldest change that is not in the object store, in the groups that this node leads; at least 1 while it is unknown.",
			func(s *Snapshot) int64 { return s.Health.Lag }},
		{"ursula.store.lag.limit", "s", false, "Lag above which checkpoints are overdue; 0 without checkpoints.",
			func(s *Snapshot) int64 { return s.Health.LagLimit }},
		{"ursula.store.missing.objects", "{object}", false, "Cold objects that are needed and known to be missing or damaged.",
			func(s *Snapshot) int64 { return s.Health.MissingObjects }},
		{"ursula.store.damaged.roots", "{root}", false, "Manifest roots of groups that this node leads that are missing or damaged.",
			func(s *Snapshot) int64 { return s.Health.DamagedRoots }},
		{"ursula.backup.overdue", "", false, "1 while the store has no intact scheduled backup that is younger than the age limit, else 0. Each node with --backup-interval reports it.",
			func(s *Snapshot) int64 { return s.Health.BackupOverdue }},
		{"ursula.backup.age.limit", "s", false, "Age from which a scheduled backup is overdue: --backup-interval plus a grace period; 0 without a schedule.",
			func(s *Snapshot) int64 { return s.Health.BackupAgeLimit }},
		{"ursula.store.healed", "{object}", true, "Damaged or unreadable copies of cold objects that this member has replaced from others.",
			func(s *Snapshot) int64 { return int64(s.Heal.Healed) }},
		{"ursula.patrol.read", "By", true, "Bytes of local cold objects that were read to check them.",
			func(s *Snapshot) int64 { return int64(s.ChecksumScan.Read) }},
		{"ursula.patrol.remaining", "By", false, "Bytes of local cold objects that the current pass has yet to check.",
			func(s *Snapshot) int64 { return int64(s.ChecksumScan.Left) }},
		{"ursula.patrol.age", "s", false, "Time within which every local cold object was checked or written; during the first pass, the age of that. 0 with S3.",
			func(s *Snapshot) int64 { return int64(s.ChecksumScan.Age) }},
		{"ursula.patrol.unreadable", "{object}", true, "Local cold objects that a pass could neither read nor replace.",
			func(s *Snapshot) int64 { return int64(s.ChecksumScan.Unreadable) }},
	}...)
}

// labelledSeries lists the metrics of a Snapshot that have labels.
func labelledSeries(edge bool) []labelled[Snapshot] {
	if edge {
		return nil
	}
	return []labelled[Snapshot]{{"ursula.node.condition", "", false,
		"1 while this node has the `condition`, else 0: `disk_stalled`, `suspended`, `disk_pressure`, `slow`, `probation` or `store_failing`.",
		func(s *Snapshot, report reportFunc) {
			for _, c := range s.Health.Conditions {
				report(oneIf(c.Holds), attribute.String("condition", c.Name))
			}
		}},
		{"ursula.invariant.violations", "{violation}", true, "Times that this node found one of its own rules broken, by `check`. Any value above 0 is a bug.",
			func(s *Snapshot, report reportFunc) {
				for rule, n := range s.Violations {
					report(n, attribute.String("check", invariants.Rule(rule).String()))
				}
			}},
		{"ursula.background", nanoseconds, true, "Time in which background work of this kind was in progress, including its pauses.",
			byWork(func(u pacer.Usage) int64 { return int64(u.Busy) })},
		{"ursula.background.backlog", bytes, false, "Bytes that background work of this kind has yet to process.",
			byWork(func(u pacer.Usage) int64 { return u.Backlog })},
	}
}

func byWork(value func(pacer.Usage) int64) func(*Snapshot, reportFunc) {
	return func(s *Snapshot, report reportFunc) {
		for _, u := range s.Node.Background {
			report(value(u), attribute.String("work", u.Kind.String()))
		}
	}
}

func oneIf(condition bool) int64 {
	if condition {
		return 1
	}
	return 0
}

// observe registers an instrument for each definition. They share one callback, so that a scrape
// reads one consistent snapshot.
func observe[T any](meter metric.Meter, defs []labelled[T], snapshot func() (T, bool)) error {
	if snapshot == nil {
		return nil
	}
	instruments := make([]metric.Observable, len(defs))
	for i := range defs {
		instrument, err := defs[i].instrument(meter)
		if err != nil {
			return err
		}
		instruments[i] = instrument
	}
	_, err := meter.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		s, ok := snapshot()
		if !ok {
			return nil
		}
		for i := range defs {
			defs[i].each(&s, func(value int64, labels ...attribute.KeyValue) {
				attributes := metric.WithAttributes(otlp.ValidLabels(labels)...)
				switch instrument := instruments[i].(type) {
				case metric.Int64Observable:
					o.ObserveInt64(instrument, value, attributes)
				case metric.Float64Observable:
					o.ObserveFloat64(instrument, time.Duration(value).Seconds(), attributes)
				}
			})
		}
		return nil
	}, instruments...)
	return err
}

// withoutLabels converts definitions for observe. An absent value is not reported.
func withoutLabels(defs []metricDef) (all []labelled[Snapshot]) {
	for _, f := range defs {
		all = append(all, labelled[Snapshot]{f.name, f.unit, f.counter, f.help, func(s *Snapshot, report reportFunc) {
			if value := f.value(s); value != Absent {
				report(value)
			}
		}})
	}
	return all
}

func (f *labelled[T]) instrument(meter metric.Meter) (metric.Observable, error) {
	if f.unit == nanoseconds {
		return meter.Float64ObservableCounter(f.name, metric.WithUnit("s"), metric.WithDescription(f.help))
	}
	if f.counter {
		return meter.Int64ObservableCounter(f.name, metric.WithUnit(f.unit), metric.WithDescription(f.help))
	}
	return meter.Int64ObservableGauge(f.name, metric.WithUnit(f.unit), metric.WithDescription(f.help))
}
