package lifecycle

import (
	"fmt"
	"path/filepath"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/wire"
)

// TestABackupComesBackWithoutItsServer deletes and changes what a backup has, loses the server, and
// makes another one from the backup, and one from a copy of it. The store is whole all along, and
// clients find the digests that streams had.
func TestABackupComesBackWithoutItsServer(t *testing.T) {
	harness.Parallel(t)
	s3 := s3server.Start(t)
	store, copies := s3.NewStore(t, s3.URL), s3.NewStore(t, s3.URL)
	server := harness.Start(t, harness.Config{Args: store.Serve(), Env: store.Env})
	client := wire.New(server.URL())
	const streams = 30
	for i := range streams {
		reply, err := client.Create(t.Context(), fmt.Sprint("s", i), fmt.Append(nil, "kept ", i))
		want(t, reply, err, 201)
	}
	audits := writeAudited(t, client)
	ctl := func(args ...string) { t.Log(harness.Command(t, store.Env, append([]string{"ctl"}, args...)...)) }
	ctl("backup", "create", "b", "--admin", server.AdminURL(), "--secret-file", server.AdminSecret())
	for i := range streams {
		name := fmt.Sprint("s", i)
		if i%2 == 0 {
			reply, err := client.Delete(t.Context(), name)
			want(t, reply, err, 204)
			continue
		}
		reply, err := client.Append(t.Context(), name, []byte(" and changed"))
		want(t, reply, err, 204)
	}
	for _, a := range audits {
		a.append(t, client, "lost")
	}
	server.Kill()
	ctl(append([]string{"backup", "copy", "b", "--from", store.URL, "--to", copies.URL}, store.Flags...)...)

	for _, from := range []s3server.Store{store, copies} {
		ctl(append([]string{"cold", "verify", "--from", from.URL}, from.Flags...)...)
		dir := filepath.Join(t.TempDir(), "data")
		ctl(append([]string{"restore", "--backup", "b", "--from", from.URL, "--data", dir}, from.Flags...)...)
		server := harness.Start(t, harness.Config{Dir: dir, Args: from.Serve(), Env: from.Env})
		client := wire.New(server.URL())
		for i := range streams {
			reply, err := client.ReadAll(t.Context(), fmt.Sprint("s", i))
			if err != nil || string(reply.Body) != fmt.Sprint("kept ", i) {
				t.Errorf("s%d has %q, %v", i, reply.Body, err)
			}
		}
		for _, a := range audits {
			if before, now := a.digest, a.audit(t, client); now != before {
				t.Errorf("%s: the restored server says %+v, the lost one said %+v", a.name, now, before)
			}
			a.append(t, client, "new")
			a.audit(t, client)
		}
		server.Kill()
	}
}
