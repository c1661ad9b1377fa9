package server

import (
	"testing"
	"testing/fstest"
)

func TestTheMemoryLimitIsTheLowestThatApplies(t *testing.T) {
	const (
		machine   = 8 << 30
		unlimited = "9223372036854771712\n"
		v1        = "40 36 0:36 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory\n"
		v2        = "46 36 0:42 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
	)
	for name, c := range map[string]struct {
		cgroups, mounts string
		files           map[string]string // contents by path below /sys/fs/cgroup
		want            int64
	}{
		"no cgroups":           {want: machine},
		"v1 without a limit":   {"4:memory:/a\n", v1, map[string]string{"memory/a/memory.limit_in_bytes": unlimited}, machine},
		"v1":                   {"5:cpu:/b\n4:memory:/a\n", v1, map[string]string{"memory/a/memory.limit_in_bytes": "1000\n"}, 1000},
		"v1, an ancestor":      {"4:memory:/a/b\n", v1, map[string]string{"memory/a/b/memory.limit_in_bytes": "2000", "memory/a/memory.limit_in_bytes": "1000"}, 1000},
		"v1, a hidden one":     {"4:memory:/\n", v1, map[string]string{"memory/memory.stat": "cache 5\nhierarchical_memory_limit 1000\n"}, 1000},
		"v1 beside v2":         {"4:memory:/a\n0::/\n", v2 + v1, map[string]string{"memory/a/memory.limit_in_bytes": "1000"}, 1000},
		"v2 without a limit":   {"0::/a\n", v2, map[string]string{"a/memory.max": "max\n"}, machine},
		"v2 in a namespace":    {"0::/\n", v2, map[string]string{"memory.max": "1000\n"}, 1000},
		"v2, an ancestor":      {"0::/a/b\n", v2, map[string]string{"a/b/memory.max": "max", "a/memory.max": "1000", "c/memory.max": "5"}, 1000},
		"v2, throttled sooner": {"0::/a\n", v2, map[string]string{"a/memory.max": "2000", "a/memory.high": "1000"}, 1000},
		"above the machine's":  {"0::/a\n", v2, map[string]string{"a/memory.max": "99999999999"}, machine},
		"outside of the mount": {"0::/../b\n", v2, map[string]string{"memory.max": "1000"}, machine},
		"a mounted subtree": {
			"4:cpu,memory:/docker/a b\n", `40 36 0:36 /docker/a\040b /sys/fs/cgroup/m ro - cgroup cgroup rw,cpu,memory`,
			map[string]string{"m/memory.limit_in_bytes": "1000"}, 1000,
		},
	} {
		root := fstest.MapFS{
			"proc/meminfo":     {Data: []byte("MemTotal:        8388608 kB\nMemFree: 1 kB\n")},
			"proc/self/cgroup": {Data: []byte(c.cgroups)}, "proc/self/mountinfo": {Data: []byte(c.mounts)},
		}
		for file, text := range c.files {
			root["sys/fs/cgroup/"+file] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := memoryLimit(root); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
	if got := memoryLimit(fstest.MapFS{}); got != 0 {
		t.Errorf("without /proc: %d", got)
	}
}
