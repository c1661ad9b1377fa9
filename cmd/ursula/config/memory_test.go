package config_test

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"ursula/cmd/ursula/config"
	"ursula/core/storage/raftlog"
)

func fitted(t *testing.T, memory int64, args ...string) config.Loaded {
	t.Helper()
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	config.AddFlags(flags)
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	l, err := config.Load(flags)
	if err != nil {
		t.Fatal(err)
	}
	l.FitMemory(memory)
	if err := l.Config.Validate(); err != nil {
		t.Fatalf("%v in %d MiB: %v", args, memory>>20, err)
	}
	return l
}

func TestDefaultsFitEveryAmountOfMemory(t *testing.T) {
	for memory := int64(16 << 20); memory <= 8<<30; memory += 16 << 20 {
		c := config.Default().FitMemory(memory)
		if err := c.Validate(); err != nil {
			t.Fatalf("%d MiB: %v", memory>>20, err)
		}
		if warning := c.MemoryWarning(); memory >= config.MinMemory && warning != "" || memory < 200<<20 && warning == "" {
			t.Errorf("%d MiB: the warning is %q", memory>>20, warning)
		}
		if memory >= 512<<20 && (c.Limits.Body != 32<<20 || c.Hot.Bytes < 2*c.Limits.Body) {
			t.Errorf("%d MiB: bodies of %d bytes, %d hot bytes", memory>>20, c.Limits.Body, c.Hot.Bytes)
		}
		if c.Memory = 0; memory >= 3700<<20 && c != config.Default() {
			t.Errorf("%d MiB: the defaults are %+v", memory>>20, c)
		}
		if heap := config.BudgetsFor(config.MemoryFor(memory)).Heap; heap < memory {
			t.Errorf("the heap for %d bytes has %d", memory, heap)
		}
	}
}

func TestGivenSettingsKeepTheirMeaning(t *testing.T) {
	l := fitted(t, 256<<20, "--hot-bytes", "256MiB") // the default of a large machine
	if c := l.Config.FitMemory(256 << 20); c.Hot.Bytes != 256<<20 || !strings.Contains(c.MemoryWarning(), "lower hot-bytes,") {
		t.Errorf("%d hot bytes, with the warning %q", c.Hot.Bytes, c.MemoryWarning())
	}
	if want := `max-body = "8MiB"  # default for 256MiB of memory`; !strings.Contains(l.TOML(), want) {
		t.Errorf("the configuration lacks %s", want)
	}
	if c := fitted(t, 256<<20, "--max-body", "32MiB").Config; c.Hot.Bytes < 64<<20 || c.MemoryWarning() == "" {
		t.Errorf("%d hot bytes for large bodies, with the warning %q", c.Hot.Bytes, c.MemoryWarning())
	}
	if c := fitted(t, 16<<30, "--hot-bytes", "4GiB").Config; c.MemoryWarning() != "" {
		t.Error(c.MemoryWarning())
	}
	c := config.Default()
	c.Hot.Bytes = 40 << 20
	if c = c.FitMemory(256 << 20); c.Hot.Bytes != 40<<20 || c.Limits.Body != 8<<20 || c.MemoryWarning() != "" {
		t.Errorf("a program's configuration became %+v", c)
	}
}

func TestLimitsOfClientsFollowTheSystemsMemory(t *testing.T) {
	for system := int64(config.MinMemory); system <= 8<<30; system += 64 << 20 {
		c := config.Default()
		c.SystemMemory = system
		half, whole := c.FitMemory(system/2), c.FitMemory(system)
		if err := half.Validate(); err != nil || half.MemoryWarning() != "" {
			t.Errorf("%d MiB: %v, with the warning %q", system>>20, err, half.MemoryWarning())
		}
		if half.Limits.Body != whole.Limits.Body || half.Limits.Waiters != whole.Limits.Waiters {
			t.Errorf("%d MiB: the limits are %+v with half of it, and %+v with all", system>>20, half.Limits, whole.Limits)
		}
	}
}

func TestBodiesAboveTheLimitOfTheMemoryGetNoOverdraft(t *testing.T) {
	for _, row := range []struct{ memory, system, want int64 }{
		{256 << 20, 256 << 20, 0}, {256 << 20, 8 << 30, 8 << 20}, {384 << 20, 8 << 30, 20 << 20}, {512 << 20, 8 << 30, 0},
	} {
		c := config.Default()
		c.SystemMemory = row.system
		if got := c.FitMemory(row.memory).Budgets().Overdraft; got != row.want {
			t.Errorf("%d MiB of %d: got %d, want %d", row.memory>>20, row.system>>20, got, row.want)
		}
	}
}

func TestOnlyLargerNodesHaveLongHistories(t *testing.T) {
	for memory, want := range map[int64]int64{config.MinMemory: 0, 512 << 20: 0, 1 << 30: 32 << 20, 64 << 30: 128 << 20} {
		if got := config.BudgetsFor(memory).Histories; got != want {
			t.Errorf("%d MiB have %d bytes for histories, want %d", memory>>20, got, want)
		}
	}
}

// Only the journal's limit, 16 segments for each shard, bounds the number of entries in the Raft
// logs. A node whose entries exceed its memory is killed, and then refuses to start.
func TestTheLogsOfTheMostShardsFitIntoMemory(t *testing.T) {
	const smallEntry = 128 // bytes in the journal
	for memory := int64(config.MinMemory); memory <= 128<<30; memory += 256 << 20 {
		b := config.BudgetsFor(memory)
		if need := min(b.Shards, 64) * 16 * b.Segment / smallEntry * raftlog.EntryMemory; need > b.Heap*2/3 {
			t.Fatalf("in %d MiB, the logs of %d shards may take %d MiB", memory>>20, min(b.Shards, 64), need>>20)
		}
	}
}
