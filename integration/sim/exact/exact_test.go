//go:build exactsim

package exact

import (
	crypto "crypto/rand"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/integration/sim/exact/overlay"
)

var childSeed = flag.Uint64("child", 0, "run the test's bubble in this process, with this seed")

// inBubble runs the calling test again in a process of its own, where it calls f. It returns the
// trace.
func inBubble(t *testing.T, seed uint64, f func(*testing.T, *Schedule)) string {
	if *childSeed != 0 {
		s := Begin(*childSeed, 500)
		synctest.Test(t, func(t *testing.T) { f(t, s) })
		s.End()
		fmt.Println(s.Trace())
		t.SkipNow()
	}
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=1m", fmt.Sprint("-child=", seed))
	child.Env = append(os.Environ(), Environment()...)
	child.Env = append(child.Env, scatterVariable+"=1")
	output, err := child.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	return string(output)
}

func TestEverySourceOfChanceFollowsTheSeed(t *testing.T) {
	gamble := func(_ *testing.T, s *Schedule) {
		byAddress, byName, ready := map[*int]int{}, map[string]int{}, make(chan struct{})
		close(ready)
		var all sync.WaitGroup
		for i := range 2000 {
			all.Go(func() {
				time.Sleep(rand.N(3 * time.Nanosecond))
				runtime.AddCleanup(new([64]byte), func(int) {}, 0)
				select {
				case <-ready:
					byAddress[new(int)] = i
				case <-ready:
					byName[crypto.Text()] = i
				}
			})
		}
		all.Wait()
		for _, i := range byAddress {
			s.Note(fmt.Append(nil, i))
		}
		for name := range byName {
			s.Note([]byte(name))
		}
	}
	seen := map[string]bool{}
	for seed := uint64(1); seed <= 8; seed++ {
		first, second := inBubble(t, seed, gamble), inBubble(t, seed, gamble)
		if first != second || seen[first] {
			t.Errorf("seed %d has the traces %q and %q; earlier seeds: %v", seed, first, second, seen)
		}
		seen[first] = true
	}
}

// A select arms its timers in the order in which it locks their channels, and each draws its rank
// within an instant.
func TestASelectOfSeveralTimersFollowsTheSeed(t *testing.T) {
	race := func(*testing.T, *Schedule) {
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() {
				for range 30 {
					select {
					case <-time.After(time.Second):
					case <-time.After(time.Hour):
					}
				}
			})
		}
		all.Wait()
	}
	if first, second := inBubble(t, 1, race), inBubble(t, 1, race); first != second {
		t.Errorf("the traces are %q and %q", first, second)
	}
}

// A watchdog reads the runtime's metrics in real time, so on a busy machine it does that before the
// bubble does.
func TestReadingMetricsOutsideTheBubbleChangesNoTrace(t *testing.T) {
	const outsiderIsFirst = "URSULA_TEST_OUTSIDER_IS_FIRST"
	read := func() { metrics.Read([]metrics.Sample{{Name: "/sched/goroutines:goroutines"}}) }
	if os.Getenv(outsiderIsFirst) != "" {
		read()
	}
	start := func(*testing.T, *Schedule) {
		read()
		time.Sleep(time.Second) // the next step adds the goroutine's random state to the trace
	}
	first := inBubble(t, 1, start)
	t.Setenv(outsiderIsFirst, "1")
	if second := inBubble(t, 1, start); first != second {
		t.Errorf("the traces are %q and %q", first, second)
	}
}

func TestGoroutinesAreHeldBeforeLocksSelectsAndSends(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, s *Schedule) {
		places, began := map[string]bool{}, time.Now()
		stop := s.Hold(Holds{
			Longest: time.Second,
			Allows:  func(stack []string) bool { return strings.Contains(stack[0], "TestGoroutinesAreHeld") },
			Report:  func(place string, _ time.Duration) { places[place] = true },
		})
		for range 1000 {
			new(sync.Mutex).Lock()
			new(sync.RWMutex).Lock()
			new(sync.RWMutex).RLock()
			c := make(chan int, 1)
			c <- 1
			select {
			case <-c:
			case <-c:
			}
		}
		stop()
		if len(places) != 5 || time.Since(began) == 0 {
			t.Errorf("held for %v at %v", time.Since(began), places)
		}
	})
}

func TestAGoroutineThatSpinsIsPreempted(t *testing.T) {
	inBubble(t, 1, func(*testing.T, *Schedule) {
		var mu sync.Mutex
		done := make(chan bool, 1)
		go func() { done <- true }()
		for waits := true; waits; {
			mu.Lock()
			waits = len(done) == 0
			mu.Unlock()
		}
	})
}

func TestOnlyTestsLinkWithTheOverlay(t *testing.T) {
	dir := t.TempDir()
	build, err := overlay.Prepare(dir, nil, t.Output())
	if err != nil {
		t.Fatal(err)
	}
	output, err := build.Command("build", "-o", filepath.Join(dir, "program"), "./gotest").CombinedOutput()
	if err == nil || !strings.Contains(string(output), "overlayIsOnlyForTests") {
		t.Errorf("building a program: %v\n%s", err, output)
	}
}

func TestRerunNamesThePackageAndQuotes(t *testing.T) {
	if got := Rerun([]string{"a b's"}); !strings.HasSuffix(got, `/gotest ./integration/sim/exact 'a b'\''s'`) {
		t.Error(got)
	}
}

func TestPoolsAndOncesAreNoPlacesForHolds(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, s *Schedule) {
		defer s.Hold(Holds{Allows: func([]string) bool { return false }})()
		new(sync.Pool).Get()
		new(sync.Once).Do(func() {})
		if len(s.visits) > 0 {
			t.Errorf("%d places have drawn a random number", len(s.visits))
		}
	})
}
