package server

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/storecmd"
	"ursula/control/membership"
	"ursula/integration/lib/harness"
)

// The nodes keep their settings and directories throughout, as the pods of a StatefulSet do.
func TestAClusterThatHasLostItsDisksIsRestoredWithItsSettings(t *testing.T) {
	t.Parallel()
	store, all := inS3(t), make(written)
	one := func() config.Config {
		k := plain(t)
		k.Cold.Store = store
		return k
	}
	all.moveTo(t, one())

	configs := trio(t, one)
	var refused sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var advised atomic.Bool
	for _, k := range configs {
		refused.Go(func() {
			defer cancel() // on a busy machine, the others may have missed this node's last answer
			if err := newTestServer(k, slog.New(slog.DiscardHandler)).run(ctx, io.Discard); strings.Contains(fmt.Sprint(err), "ursula ctl restore") {
				advised.Store(true)
			}
		})
	}
	if refused.Wait(); !advised.Load() {
		t.Fatal("no node has advised a restore")
	}

	restore := storecmd.NewRestore()
	restore.SetOut(io.Discard)
	restore.SetErr(io.Discard)
	restore.SetArgs([]string{"--from", store.URL, "--s3-endpoint", store.Endpoint, "--s3-path-style", "--force", "--data", configs[1].Data, "--node-id", "2"})
	if err := restore.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	servers := run(t, configs...)
	harness.Until(t, "all nodes are active", func() bool { return servers[1].asMember().Members.List().Count(membership.Active) == len(servers) })
	all.checkOn(t, "restored", servers)
}
