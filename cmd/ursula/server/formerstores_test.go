package server

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/confirm/confirmtest"
	"ursula/cmd/ursula/ctlcmd"
	"ursula/control/admin"
	"ursula/control/stores"
	"ursula/core/cold/manifest/manifesttest"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/infra/aws/s3/s3test"
)

// mockStore starts a store in memory that ends with the test.
func mockStore(t *testing.T, q s3test.Quirks) (coldstore.Description, *s3test.Mock) {
	mock := s3test.NewMock(q)
	server := httptest.NewServer(mock)
	t.Cleanup(server.Close)
	return coldstore.Description{URL: "s3://bucket/p", Endpoint: server.URL, PathStyle: true}, mock
}

// ctlCold runs `ursula ctl cold` against a server.
func ctlCold(t *testing.T, s running, typed string, args ...string) (string, error) {
	t.Helper()
	return ctl(t, s, typed, "cold", args...)
}

// ctl runs a command of `ursula ctl` against a server. typed is the answer on a terminal, if any.
func ctl(t *testing.T, s running, typed, command string, args ...string) (string, error) {
	t.Helper()
	if err := s.asStorage().secret.Await(t.Context()); err != nil {
		t.Fatal(err)
	}
	port := httptest.NewServer(s.admin.Handler)
	defer port.Close()
	var out bytes.Buffer
	cmd := ctlcmd.New()
	cmd.SilenceUsage = true
	cmd.SetArgs(append([]string{command, "--admin", port.URL,
		"--secret-file", filepath.Join(s.config.Data, "admin-secret")}, args...))
	cmd.SetIn(strings.NewReader(""))
	if typed != "" {
		cmd.SetIn(confirmtest.Terminal(t, typed))
	}
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

// purgeFormer purges every former store of a server.
func purgeFormer(t *testing.T, s running) {
	t.Helper()
	for _, k := range s.stores.History.Kept() {
		out, err := ctlCold(t, s, "", "purge", k.Name())
		for poll := time.Tick(50 * time.Millisecond); s.config.Cluster.Enabled() && err != nil && strings.Contains(err.Error(), "still needed"); <-poll {
			// Members still exchange their newest objects.
			out, err = ctlCold(t, s, "", "purge", k.Name())
		}
		if err != nil {
			t.Fatalf("purge %s: %v\n%s", k, err, out)
		}
	}
	if kept := s.stores.History.Kept(); len(kept) > 0 {
		t.Errorf("%v are remembered after the purge", kept)
	}
}

// stillNeeded requires that no metric or command lets an operator retire a former store.
func stillNeeded(t *testing.T, s running, former string) {
	t.Helper()
	if snapshot, _ := s.snapshot(); snapshot.ObjectsToMove == 0 || snapshot.Health.Lag == 0 {
		t.Errorf("%d objects are to move, and the store lags by %d s", snapshot.ObjectsToMove, snapshot.Health.Lag)
	}
	if out, err := ctlCold(t, s, "", "former"); err != nil || !strings.Contains(out, former) || !strings.Contains(out, "being copied") {
		t.Errorf("former: %v\n%s", err, out)
	}
	if out, err := ctlCold(t, s, "", "purge", former); err == nil || !strings.Contains(err.Error(), "still needed") {
		t.Errorf("purge: %v\n%s", err, out)
	}
}

// refusedStart returns the error of a server that must stop before it serves.
func refusedStart(t *testing.T, k config.Config) error {
	t.Helper()
	var greeting bytes.Buffer
	err := newTestServer(k, slog.New(slog.DiscardHandler)).run(t.Context(), &greeting)
	if greeting.Len() > 0 {
		t.Errorf("the server announced itself before it stopped with %v", err)
	}
	return err
}

// moveAndKeep is moveTo without the purge. The server keeps running.
func (w written) moveAndKeep(t *testing.T, k config.Config) running {
	t.Helper()
	s := run(t, k)[0]
	w.appendTo(t, clientOf(s))
	s.stores.Wait()
	w.check(t, "moved to "+k.Cold.Store.String(), clientOf(s))
	return s
}

func TestForgottenColdIsRefused(t *testing.T) {
	t.Parallel()
	inS3, _ := mockStore(t, s3test.Quirks{})
	for _, store := range []coldstore.Description{inS3, {URL: "dir:" + t.TempDir()}} {
		k, all := smallHot(plain(t)), make(written)
		k.Cold.Store = store
		all.moveTo(t, k)
		forgotten := k
		forgotten.Cold.Store.URL = ""
		for range 2 {
			if err := refusedStart(t, forgotten); !errors.Is(err, stores.ErrColdMissing) || !strings.Contains(err.Error(), "--cold "+store.URL) {
				t.Errorf("the server stops with %v", err)
			}
		}
		all.moveTo(t, k)
	}
}

// The former store stays restorable while streams change elsewhere, and the node can return to it.
func TestMistypedColdLeavesTheFormerStoreUnchanged(t *testing.T) {
	t.Parallel()
	right, mock := mockStore(t, s3test.Quirks{})
	k, all := smallHot(plain(t)), make(written)
	k.Cold.Store = right
	all.moveTo(t, k)
	before := mock.Keys()

	k.Cold.Store = coldstore.Description{URL: "dir:" + t.TempDir()}
	s := all.moveAndKeep(t, k)
	if out, err := ctlCold(t, s, "", "former"); err != nil || !strings.Contains(out, right.URL+" ("+right.Endpoint+")  copied") {
		t.Errorf("former: %v\n%s", err, out)
	}
	if out, err := ctlCold(t, s, "n\n", "purge", right.URL); err == nil || !strings.Contains(out, "Deleting all data in "+right.URL) {
		t.Errorf("a purge that is declined: %v\n%s", err, out)
	}
	for _, name := range []string{k.Cold.Store.URL, "s3://bucket/other", coldstore.Local} {
		if out, err := ctlCold(t, s, "", "purge", name); err == nil || !strings.Contains(err.Error(), "not a former store") {
			t.Errorf("purge %s: %v\n%s", name, err, out)
		}
	}
	if _, err := ctlCold(t, s, "", "purge", right.URL, "--secret-file", os.DevNull); err == nil || !strings.Contains(err.Error(), "admin secret") {
		t.Errorf("a purge without the secret: %v", err)
	}
	s.end()
	if after := mock.Keys(); !slices.Equal(after, before) {
		t.Errorf("the former store has %v, and had %v", after, before)
	}
	if found, err := restore.Verify(t.Context(), openStore(t, right)); err != nil || found.Damage != nil {
		t.Errorf("the former store: %v, %+v", err, found)
	}

	k.Cold.Store = right
	all.moveAndKeep(t, k).end()
	all.moveTo(t, k) // purges what an earlier process has copied
}

func openStore(t *testing.T, d coldstore.Description) coldstore.Store {
	t.Helper()
	store, err := coldstore.Open(t.Context(), d)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(store.Close)
	return store
}

func TestPurgeSparesAStoreThatWasRestoredFrom(t *testing.T) {
	t.Parallel()
	former, mock := mockStore(t, s3test.Quirks{})
	k, all := smallHot(plain(t)), make(written)
	k.Cold.Store = former
	all.moveTo(t, k)
	k.Cold.Store, k.Cold.Local = coldstore.Description{}, true
	s := all.moveAndKeep(t, k)
	if _, err := manifesttest.TakeOver(t.Context(), openStore(t, former)); err != nil {
		t.Fatal(err)
	}
	before := mock.Keys()
	if _, err := ctlCold(t, s, "y\n", "purge", former.URL); err == nil || !strings.Contains(err.Error(), "another cluster") {
		t.Errorf("purge: %v", err)
	}
	if after := mock.Keys(); !slices.Equal(after, before) {
		t.Errorf("the store has %v, and had %v", after, before)
	}
}

func TestAnotherNameOfTheStoreIsNotOfferedForPurge(t *testing.T) {
	t.Parallel()
	k, all := smallHot(plain(t)), make(written)
	k.Cold.Store, _ = mockStore(t, s3test.Quirks{})
	all.moveTo(t, k)
	k.Cold.Store.URL += "/"
	if kept := all.moveAndKeep(t, k).stores.History.Kept(); len(kept) > 0 {
		t.Errorf("%v can be purged", kept)
	}
}

func TestEmptyStoreInThePlaceOfTheUsedOneIsRefused(t *testing.T) {
	t.Parallel()
	right, _ := mockStore(t, s3test.Quirks{})
	wrong, mock := mockStore(t, s3test.Quirks{})
	k, all := smallHot(plain(t)), make(written)
	k.Cold.Store = right
	all.moveTo(t, k)
	k.Cold.Store = wrong
	if err := refusedStart(t, k); err == nil || !strings.Contains(err.Error(), "--s3-endpoint") || len(mock.Keys()) > 0 {
		t.Errorf("the server stops with %v, and wrote %v", err, mock.Keys())
	}
	k.Cold.Store = right
	all.moveTo(t, k)

	mount := filepath.Join(t.TempDir(), "mount")
	k.Cold.Store = coldstore.Description{URL: "dir:" + mount}
	all.moveTo(t, k)
	if err := os.Rename(mount, mount+".away"); err != nil {
		t.Fatal(err)
	}
	if err := newTestServer(k, slog.New(slog.DiscardHandler)).run(t.Context(), io.Discard); err == nil || !strings.Contains(err.Error(), "mounted") {
		t.Errorf("the server stops with %v", err)
	}
	if err := errors.Join(os.RemoveAll(mount), os.Rename(mount+".away", mount)); err != nil {
		t.Fatal(err)
	}
	all.moveTo(t, k)
}

func TestIncompatibleStoreIsRefusedBeforeServing(t *testing.T) {
	t.Parallel()
	for cause, quirks := range map[string]s3test.Quirks{
		"501":           {RejectsConditions: true},
		"Last-Modified": {OmitsLastModified: true},
		"If-None-Match": {IgnoresConditions: true},
		"If-Match":      {RejectsQuotedETag: true, IgnoresBareETag: true},
	} {
		k := plain(t)
		k.Cold.Store, _ = mockStore(t, quirks)
		if err := refusedStart(t, k); !errors.Is(err, objstore.ErrIncompatible) || !strings.Contains(err.Error(), cause) {
			t.Errorf("%s: the server stops with %v", cause, err)
		}
	}
}

func TestServerFlushesToAStoreWithEveryTolerableQuirk(t *testing.T) {
	t.Parallel()
	k, all := smallHot(plain(t)), make(written)
	k.Cold.Store, _ = mockStore(t, s3test.Quirks{RejectsQuotedETag: true, RejectsSignedAccept: true, ThrottlesKeys: 429})
	s := all.moveAndKeep(t, k)
	port := s.node.Cold().Backups
	if err := port.CreateBackup(t.Context(), "b", "r1"); err != nil {
		t.Fatal(err)
	}
	awaitBackup(t, port, func(all []admin.Backup) bool { return len(all) == 1 && all[0].Complete() })
	s.end()
	if found, err := restore.Verify(t.Context(), openStore(t, k.Cold.Store)); err != nil || found.Damage != nil || found.Objects == 0 {
		t.Errorf("the store: %v, %+v", err, found)
	}
}
