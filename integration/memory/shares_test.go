package memory

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"ursula/integration/cluster"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// GOMEMLIMIT is the remedy for a limit that the server cannot see, so the servers must stay within
// 256 MiB by themselves.
func TestGOMEMLIMITHoldsWithTheLongestBodies(t *testing.T) {
	testtier.In(t, testtier.Load)
	for _, nodes := range []int{1, 3}[:testtier.Scale(1, 2)] {
		t.Run(fmt.Sprint(nodes, "nodes"), func(t *testing.T) {
			harness.ParallelBusy(t)
			program := harness.WriteProgram(t, "ursula", fmt.Appendf(nil, "#!/bin/sh\nGOMEMLIMIT=192MiB exec '%s' \"$@\"\n", limited(t, 1024*mib)))
			l, body, args := newLoad(t), 32*mib, []string{"--groups", "3"}
			if nodes == 1 {
				l.servers = append(l.servers, harness.Start(t, harness.Config{Binary: program, Args: args}))
			} else {
				l.servers, body = serversOf(cluster.Start(t, cluster.Config{Binary: program, Args: args}).Nodes()...), 16*mib
			}
			stop := l.write("s", 6, body)
			l.writeMore(int64(10 * body))
			stop()
			l.logPeaks("with large bodies")
			for _, s := range l.servers {
				// The kernel can evict code.
				if most := statusBytes(s, "VmHWM") - statusBytes(s, "RssFile"); most > 256*mib {
					t.Errorf("%v has had %d MiB", s, most/mib)
				}
			}
		})
	}
}

func TestADirectoryThatExceedsItsShareOfATmpfs(t *testing.T) {
	testtier.In(t, testtier.Load)
	harness.ParallelBusy(t)
	program := limited(t, 512*mib)
	dir, err := os.MkdirTemp("/dev/shm", "ursula-test-")
	if err != nil {
		t.Skipf("no tmpfs: %v", err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := harness.Start(t, harness.Config{Binary: program, Dir: dir, Args: []string{"--groups", "2"}})
	s.Kill()
	if err := os.WriteFile(dir+"/ballast", make([]byte, 260*mib), 0o600); err != nil {
		t.Skipf("the tmpfs is too small: %v", err)
	}
	s.Relaunch()
	s.AwaitReady()
	if !strings.Contains(s.LastOutput(), "files in a tmpfs exceed their budget") {
		t.Errorf("the server does not warn:\n%s", s.LastOutput())
	}
	l := newLoad(t, s)
	if reply, err := wire.NewPatient(s.URL()).Do(t.Context(), http.MethodPut, wire.Root+"s", make([]byte, 10*mib)); !reply.OK() {
		t.Errorf("a body of 10 MiB: %v, %v", reply, err)
	}
	l.logPeaks("with a large body")
}

func TestSubscriptionsOfALargerMachineGoOn(t *testing.T) {
	testtier.In(t, testtier.Load)
	harness.ParallelBusy(t)
	small := limited(t, 256*mib)
	server := harness.Start(t, harness.Config{Binary: limited(t, 2048*mib), Args: []string{"--groups", "3"}})
	s := &site{load: newLoad(t, server), client: wire.NewPatient(server.URL())}
	s.do(http.MethodPut, s.root()+"wakes/all", nil)
	s.do(http.MethodPut, s.root()+"jobs/first", []byte("1"))
	s.subscribe(-1, pullWake(map[string]any{"pattern": "jobs/*"}))
	for i := range 30 { // nearly twice the budget
		s.subscribe(i, pullWake(map[string]any{"streams": deepPaths(i)}))
	}
	if err := server.WithBinary(small).Revive(t.Context()); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(server.LastOutput(), "bytes of subscriptions") {
		t.Errorf("the server does not warn:\n%s", server.LastOutput())
	}
	s.do(http.MethodPut, s.root()+"jobs/second", []byte("1"))
	s.until("the new stream was linked", func() bool {
		return strings.Contains(string(s.do(http.MethodGet, s.subscription(-1), nil).Body), "jobs/second")
	})
	stop := s.write("s", 6, maxBody)
	s.writeMore(int64(testtier.Scale(96*mib, 512*mib)))
	stop()
	s.logPeaks("with large bodies")
}
