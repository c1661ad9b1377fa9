package overlay

import (
	_ "embed"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
)

//go:embed runtime.go.txt
var runtimeSource string

//go:embed maps.go.txt
var mapsSource string

//go:embed testdeps.go.txt
var testdepsSource string

// An edit replaces a pattern, which must occur so many times in the files. Otherwise the toolchain
// does not fit.
type edit struct {
	files, pattern, replacement string
	times                       int
}

// begin adds a statement at the beginning of a function. No edit changes line numbers.
func begin(file, function, statement string) edit {
	return edit{file, `(?m)^func ` + regexp.QuoteMeta(function) + `\(.*\{$`, "$0 " + statement + ";", 1}
}

func edits() []edit {
	const proc, maps, point = "runtime/proc.go", "internal/runtime/maps/", "runtime.SimPoint(sys.GetCallerPC())"
	return []edit{
		// One goroutine of the bubble has the turn.
		{"runtime/runtime2.go", `bubble +\*synctestBubble`, "$0; sim simG", 1},
		begin("runtime/synctest.go", "synctestRun", "simBegin(); defer simEnd()"),
		{proc, `newg\.startpc = .*`, "$0; simCreated(newg, callergp, parked)", 1},
		begin(proc, "runqput", "if gp.sim.waits { simEnqueue(gp, next); return }"),
		begin(proc, "park_m", "simParks(gp)"),
		begin(proc, "execute", "simRuns(gp)"),
		begin(proc, "goexit0", "simGivesWay(gp)"),
		begin(proc, "gosched_m", "if simGivesWay(gp) { goyield_m(gp) }"),
		begin(proc, "goyield_m", "simGivesWay(gp)"),
		{proc, `// now and pollUntil are saved`, "if gp := simNext(pp, true); gp != nil { return gp, false, false } $0", 1},
		{proc, `// Poll network\.`, "if gp := simNext(pp, false); gp != nil { return gp, false, false } $0", 1},

		// Collections happen at fixed steps.
		begin("runtime/mgc.go", "GC", "defer simKeepTurn()()"),
		{"runtime/synctest.go", `gopark\(synctestidle_c`, "simCollect(); $0", 1},

		// Random numbers.
		{"runtime/rand.go", `globalRand\.state\.Init\(`, "simStart(seed[:]); $0", 1},
		begin("runtime/rand.go", "rand", "if gp := getg(); simDraws(gp) { return gp.sim.random.next() }"),
		{"runtime/select.go", `cheaprandn\(`, "simChoice(", 1},
		{"runtime/time.go", `cheaprand\(\)`, "simChoice(1<<32 - 1)", 1},
		{"crypto/internal/sysrand/rand.go", `import \(`, `$0 "runtime";`, 1},
		begin("crypto/internal/sysrand/rand.go", "Read", "if runtime.SimRead(b) { return }"),

		// The order of a map does not depend on addresses. The new field takes padding, so the
		// compiler's layout holds.
		{maps + "map.go", `tombstonePossible bool`, "$0; simFlat bool", 1},
		{maps + "map.go", `// Full size map\.`, "m.simChoose(mt) $0", 1},
		begin(maps+"map.go", "(m *Map) growToTable", "m.simChoose(typ)"),
		{maps + "*.go", `(typ\.Hasher|memHash\w+)\(.*, m\.seed\b.*\)`, "m.simHash($0)", 31},
		{maps + "*.go", `m\.growToTable\(typ\)`, "$0; hash = m.simHash(hash)", 7},
		{maps + "table.go", `(const maxTableCapacity =) \d+`, "$1 8192", 1},
		begin(maps+"table.go", "(t *table) split", `if m.simFlat { fatal("exact: too many addresses in one map") }`),

		// Neither does the order in which a select locks its channels, and arms their timers.
		{"runtime/chan.go", `bubble +\*synctestBubble`, "$0; simSerial uintptr", 1},
		{"runtime/chan.go", `lockInit\(&c\.lock,`, "c.simSerial = simChannels.Add(1); $0", 1},
		begin("runtime/select.go", "(c *hchan) sortkey", "if sim.on { return c.simSerial }"),

		// A mutex uses the bubble's clock, and does not stop it.
		begin("runtime/sema.go", "internal_sync_nanotime", "if b := getg().bubble; b != nil && sim.on { return b.now }"),
		begin("runtime/runtime2.go", "(w waitReason) isIdleInSynctest", "if sim.active && w.isMutexWait() { return true }"),

		// Points at which a test may hold a goroutine.
		{"sync/*mutex.go", `import \(`, `$0 "runtime"; "internal/runtime/sys";`, 2},
		begin("sync/mutex.go", "(m *Mutex) Lock", point),
		begin("sync/rwmutex.go", "(rw *RWMutex) Lock", point),
		begin("sync/rwmutex.go", "(rw *RWMutex) RLock", point),
		begin("runtime/select.go", "selectgo", "SimPoint(sys.GetCallerPC())"),
		begin("runtime/chan.go", "chansend", "SimPoint(callerpc)"),
	}
}

// editToolchain returns the edited and the added files, by their paths in goroot.
func editToolchain(goroot string) (map[string]string, error) {
	src := filepath.Join(goroot, "src")
	sources := map[string]string{
		filepath.Join(src, "runtime/exactsim.go"):                   runtimeSource,
		filepath.Join(src, "internal/runtime/maps/exactsim.go"):     mapsSource,
		filepath.Join(src, "testing/internal/testdeps/exactsim.go"): testdepsSource,
	}
	for _, e := range edits() {
		pattern, found := regexp.MustCompile(e.pattern), 0
		names, _ := fs.Glob(os.DirFS(src), e.files) // the patterns are valid
		for _, name := range names {
			file := filepath.Join(src, name)
			text, edited := sources[file]
			if !edited {
				original, err := os.ReadFile(file)
				if err != nil {
					return nil, err
				}
				text = string(original)
			}
			if n := len(pattern.FindAllStringIndex(text, -1)); n > 0 {
				sources[file], found = pattern.ReplaceAllString(text, e.replacement), found+n
			}
		}
		if found != e.times {
			return nil, fmt.Errorf("%s has %q %d times, not %d", e.files, e.pattern, found, e.times)
		}
	}
	return sources, nil
}
