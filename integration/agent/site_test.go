package agent

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"ursula/integration/lib/harness"
)

// site is a bucket and the machines that are told of in it.
type site struct {
	t      *testing.T
	dir    string
	wanted map[string]any
	nodes  map[string]map[string]string
	at     map[string]address
}

// newSite writes cluster.json for the named nodes. The program is the one that machines come with.
func newSite(t *testing.T, names ...string) *site {
	t.Helper()
	s := &site{t: t, dir: t.TempDir(), nodes: map[string]map[string]string{}, at: map[string]address{}}
	s.wanted = map[string]any{"nodes": s.nodes, "secret": "dir:" + t.TempDir(), "serve": map[string]any{
		"groups": 3, "hot-bytes": "4MiB", "segment-bytes": "1MiB", "long-poll-timeout": "1s", "unfit-below": "1MiB", "drain-delay": "0s",
	}}
	for _, name := range names {
		s.add(name)
	}
	s.write()
	return s
}

// add gives a node its addresses.
func (s *site) add(name string) {
	host := fmt.Sprintf("127.0.0.%d", 21+len(s.at))
	s.at[name] = address{
		harness.Address(s.t, host), harness.Address(s.t, host), harness.Address(s.t, host), harness.Address(s.t, host), harness.Address(s.t, host),
	}
	s.nodes[name] = map[string]string{"address": s.at[name].nodes}
}

// install makes a program the one that is wanted.
func (s *site) install(program string) {
	s.t.Helper()
	text, err := os.ReadFile(program)
	if err != nil {
		s.t.Fatal(err)
	}
	sum := sha256.Sum256(text)
	s.wanted["program"] = map[string]string{"url": "file:" + program, "sha256": hex.EncodeToString(sum[:])}
}

func (s *site) place() string { return "dir:" + s.dir + "/cluster.json" }

func (s *site) write() {
	s.t.Helper()
	text, err := json.Marshal(s.wanted)
	if err != nil {
		s.t.Fatal(err)
	}
	path := filepath.Join(s.dir, "cluster.json")
	if err := os.WriteFile(path+".new", text, 0o600); err != nil {
		s.t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		s.t.Fatal(err)
	}
}

// status is what a node tells of its cluster.
type status struct {
	Cluster string
	Version string
	Boot    string
	Members []struct {
		ID, Disk, State string
		Reachable       bool
		CaughtUp        int
	}
	Groups []struct {
		Leader  string
		Settled bool
	}
}

func (a address) status(ctx context.Context) (s status, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+a.admin+"/v1/cluster", nil)
	if err != nil {
		return s, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return s, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return s, fmt.Errorf("%s answers %s", a.admin, response.Status)
	}
	return s, json.NewDecoder(response.Body).Decode(&s)
}

// whole is nil when a node sees so many members, all active and caught up.
func (a address) whole(ctx context.Context, members int) error {
	s, err := a.status(ctx)
	if err != nil {
		return err
	}
	for _, m := range s.Members {
		if m.State != "active" || !m.Reachable || m.CaughtUp != len(s.Groups) {
			return fmt.Errorf("node %s is not there yet: %+v", m.ID, m)
		}
	}
	if len(s.Members) != members {
		return fmt.Errorf("%d members are not %d", len(s.Members), members)
	}
	// The port opens only after the node has checked its store.
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", a.clients)
	if err != nil {
		return err
	}
	return conn.Close()
}

const (
	timeout = 2 * time.Minute
	again   = 20 * time.Millisecond
)

// await asks until there is no error any more: what is waited for happens in other processes.
func await(t *testing.T, ask func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	tick := time.NewTicker(again)
	defer tick.Stop()
	for {
		err := ask(ctx)
		if err == nil {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatal(err)
		}
	}
}
