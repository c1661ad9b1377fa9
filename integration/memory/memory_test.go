package memory

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"ursula/integration/cluster"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3proxy"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// size is a memory limit with the longest body that it allows.
type size struct{ memory, body int }

func (s size) String() string { return fmt.Sprint(s.memory/mib, "MiB") }

func sizes() []size {
	return []size{{256 * mib, 8 * mib}, {512 * mib, 32 * mib}, {1024 * mib, 32 * mib}}
}

func serversOf(nodes ...*cluster.Node) (servers []*harness.Server) {
	for _, n := range nodes {
		servers = append(servers, n.Server)
	}
	return servers
}

func outage() s3proxy.Rule {
	return s3proxy.Rule{Fault: s3proxy.Refuse(http.StatusServiceUnavailable, "ServiceUnavailable")}
}

func sum(servers []*harness.Server, metric string) (total float64) {
	for _, s := range servers {
		total += s.Metric(metric)
	}
	return total
}

func TestAClusterSurvivesEveryLoad(t *testing.T) {
	testtier.In(t, testtier.Load)
	for _, size := range sizes()[:testtier.Scale(1, 3)] {
		for _, store := range []string{"S3", "disks"}[:testtier.Scale(1, 2)] {
			t.Run(fmt.Sprint(size, "/", store), func(t *testing.T) {
				harness.ParallelBusy(t)
				program := limited(t, size.memory)
				config := cluster.Config{Binary: program, Edges: 1, Args: []string{"--groups", "3", "--cold-interval", "1s"}}
				if store == "S3" {
					config.S3 = s3server.Start(t)
				}
				c := cluster.Start(t, config)
				if err := c.Edges()[0].WithBinary(program).Revive(t.Context()); err != nil {
					t.Fatal(err)
				}
				surviveEveryLoad(t, c, size)
			})
		}
	}
}

func surviveEveryLoad(t *testing.T, c *cluster.Cluster, size size) {
	l, absent, hot := newLoad(t, serversOf(c.Node(1), c.Node(2), c.Node(4))...), c.Node(3), int64(size.memory/8)

	// A follower misses so many bytes that the others drop their logs.
	absent.Kill()
	stop := l.write("small", 3, 1024)
	l.until("objects were compacted", func() bool { return sum(l.servers[:2], "ursula_compaction_objects_total") > 0 || c.Store == nil })
	stop()
	stop = l.write("large", 12, size.body)
	l.writeMore(int64(size.memory / 2))
	l.stallReaders(20, size.body/2)
	l.fold(size.memory / 80)
	l.writeMore(int64(testtier.Scale(size.memory/8, size.memory/2)))
	l.logPeaks("with large bodies, slow readers and a fold")

	absent.Relaunch()
	l.servers = append(l.servers, absent.Server)
	absent.AwaitReady()
	l.until("a snapshot was received", func() bool { return absent.Metric("ursula_snapshots_received_total") > 0 })
	l.writeMore(hot)
	l.logPeaks("after a snapshot")

	if c.Store != nil {
		c.Store.Proxy.Set(outage())
		l.untilFull(12)
		l.logPeaks("in an outage")
	}
	stop()
	for _, node := range c.Nodes() {
		node.Kill()
	}
	for _, node := range c.Nodes() {
		node.Relaunch()
	}
	c.Recover()
	stop = l.write("later", 4, size.body)
	l.writeMore(hot)
	stop()
	l.verify()
	l.logPeaks("after a restart")
}

func TestANodeTakesLargeBodiesAndRestarts(t *testing.T) {
	for _, size := range sizes()[testtier.Scale(1, 0):testtier.Scale(2, 3)] {
		t.Run(size.String(), func(t *testing.T) {
			harness.ParallelBusy(t)
			s := harness.Start(t, harness.Config{Binary: limited(t, size.memory), Args: []string{"--groups", "24"}})
			logged := strings.Replace(size.String(), "1024MiB", "1GiB", 1)
			if !strings.Contains(s.Output(), "memory="+logged+" ") {
				t.Errorf("the log does not name the limit:\n%s", s.Output())
			}
			l := newLoad(t, s)
			for _, body := range []int{size.body / 2, size.body} {
				stop := l.write(fmt.Sprint(body, "-"), 12, body)
				l.writeMore(int64(testtier.Scale(size.memory/2, 4*size.memory)))
				l.stallReaders(10, body/2)
				stop()
			}
			l.logPeaks("with large bodies")
			if err := s.Revive(t.Context()); err != nil {
				t.Fatal(err)
			}
			l.verify()
			l.logPeaks("after a restart")
		})
	}
}

// A follower cannot refuse what the others commit, so they must stop for it, even while it is down.
func TestLargeMembersKeepToTheBudgetOfASmallOne(t *testing.T) {
	testtier.In(t, testtier.Load)
	harness.ParallelBusy(t)
	program := limited(t, 256*mib)
	c := cluster.Start(t, cluster.Config{S3: s3server.Start(t), Edges: 1, Args: []string{"--groups", "3"}})
	small, l := c.Node(3), newLoad(t, serversOf(c.Node(1), c.Node(2), c.Node(4))...)
	if err := small.WithBinary(program).Revive(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, s := range l.servers {
		client := wire.New(s.URL())
		l.until("a body was too large for the small member", func() bool {
			reply, _ := client.Create(t.Context(), "probe", make([]byte, 13*mib))
			return reply.Status == http.StatusRequestEntityTooLarge
		})
	}
	small.Kill()
	if err := c.Node(1).Revive(t.Context()); err != nil { // it knows the budget without asking
		t.Fatal(err)
	}
	c.Store.Proxy.Set(outage())
	stop := l.write("s", 6, mib)
	l.writeMore(8 * mib)
	l.untilFull(18)
	stop()
	if total := l.total(); total > 48*mib {
		t.Errorf("the cluster took %d MiB without a flush, and its smallest member holds 32", total/mib)
	}
	c.Recover()
	l.servers = append(l.servers, small.Server)
	l.verify()
}

func TestADirectoryOfALargerMachine(t *testing.T) {
	testtier.In(t, testtier.Load)
	harness.ParallelBusy(t)
	small, unflushed := limited(t, 256*mib), []string{"--groups", "2", "--hot-bytes", "1GiB"}
	s := harness.Start(t, harness.Config{Args: unflushed, Env: []string{"URSULA_SEGMENT_BYTES=64MiB"}})
	l := newLoad(t, s)
	stop := l.write("s", 2, 4*mib)
	l.writeMore(240 * mib)
	stop()
	s.Kill()

	s.WithBinary(small).WithArgs().Relaunch()
	if err := s.UntilReady(t.Context()); !errors.Is(err, harness.ErrExited) || s.Wait(t.Context()) != 1 {
		t.Fatalf("the start ended with %v", err)
	}
	advice := regexp.MustCompile(`needs up to (\d+)([MG])iB`).FindStringSubmatch(s.LastOutput())
	if advice == nil {
		t.Fatalf("the server does not say what it needs:\n%s", s.LastOutput())
	}
	var needed int
	if _, err := fmt.Sscan(advice[1], &needed); err != nil {
		t.Fatal(err)
	}
	needed *= map[string]int{"M": mib, "G": 1024 * mib}[advice[2]]
	enough := harness.Start(t, harness.Config{Binary: limited(t, needed), Dir: s.Dir()})
	l.servers[0] = enough
	l.verify()
}

// Each group's log has a time at which that group had most of the hot bytes. They do not fit
// together.
func TestGroupsThatPeakedOneAfterAnotherAreReplayedSo(t *testing.T) {
	testtier.In(t, testtier.Load)
	harness.ParallelBusy(t)
	small := limited(t, 256*mib)
	s := harness.Start(t, harness.Config{Args: []string{"--groups", "24", "--hot-bytes", "160MiB"}, Env: []string{"URSULA_SEGMENT_BYTES=64MiB"}})
	l := newLoad(t, s)
	for i := range testtier.Scale(5, 10) {
		stop := l.write(fmt.Sprint("s", i, "-"), 1, 4*mib)
		l.writeMore(84 * mib)
		stop()
	}
	if err := s.WithBinary(small).WithArgs().Revive(t.Context()); err != nil {
		t.Fatal(err)
	}
	l.verify()
	l.logPeaks("after a restart")
}

func TestUnfinishedHeadersDoNotKillAServer(t *testing.T) {
	testtier.In(t, testtier.Load)
	harness.ParallelBusy(t)
	s := harness.Start(t, harness.Config{Binary: limited(t, 256*mib)})
	l := newLoad(t, s)
	var conns []net.Conn
	for range 2900 {
		conn, err := net.Dial("tcp", strings.TrimPrefix(s.URL(), "http://"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		conns = append(conns, conn)
	}
	head := []byte("GET /v1/stream/a HTTP/1.1\r\nHost: localhost\r\nLong: " + strings.Repeat("a", 63<<10))
	for _, conn := range conns {
		_, _ = conn.Write(head) // the server may have closed it
	}
	stop := l.write("s", 1, 64<<10)
	l.writeMore(mib)
	stop()
	l.logPeaks("with long headers")
}
