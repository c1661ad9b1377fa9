package archive_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/edge/archive"
	"ursula/edge/lambda"
	"ursula/edge/reads"
)

// Edges and Lambda functions do not answer offset -1 from a checkpoint whose start may have moved
// since.
func TestTheEarliestMessageIsNotReadFromAnOldCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const checkpoints = 5 * time.Minute
		n, b := living(t, checkpoints)
		defer stop(t, n)
		ctx := t.Context()
		add := func(data string, closing bool, names ...stream.Name) {
			for _, name := range names {
				if _, err := n.Append(ctx, &stream.Command{Name: name, ContentType: "text/plain", Data: []byte(data), Close: closing}); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := n.Buckets().Create(ctx, "docs", namespace.Settings{}); err != nil {
			t.Fatal(err)
		}
		for _, name := range []stream.Name{"docs/open", "docs/closed"} {
			create(t, n, &stream.Command{Name: name, ContentType: "text/plain", Data: []byte("aaaa")})
		}
		add("bbbb", false, "docs/open")
		add("bbbb", true, "docs/closed")
		time.Sleep(checkpoints + time.Minute)

		objects := read(t, b, archive.Refuse)
		function := lambda.Reader{Archive: objects}
		edge := reads.New(reads.Options{
			Nodes: n, Current: func() bool { return true }, Reachable: func() bool { return true },
		})
		edge.Use(objects)
		earliest := store.ReadRequest{Earliest: true, Limited: true, Max: 2}
		expect := func(name stream.Name, want string, withoutNodes bool) {
			t.Helper()
			objects.Load(ctx, name) // or the edge would ask the node anyway
			if got := content(t, edge, name, earliest); string(got) != want {
				t.Errorf("%s at the edge: %q, want %q", name, got, want)
			}
			if withoutNodes {
				if got := content(t, function, name, earliest); string(got) != want {
					t.Errorf("%s at the function: %q, want %q", name, got, want)
				}
			} else if _, err := function.Read(ctx, name, earliest); !errors.Is(err, store.ErrElsewhere) {
				t.Errorf("%s at the function: %v", name, err)
			}
		}
		expect("docs/open", "aa", true)

		if _, err := n.Buckets().Configure(ctx, "docs", []byte(`{"keep_bytes":4}`)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(90 * time.Second) // a trim and a heartbeat, but no checkpoint
		expect("docs/open", "bb", false)
		expect("docs/closed", "bb", false)

		time.Sleep(checkpoints - 2*time.Minute)
		expect("docs/closed", "bb", true)
		add("cccc", false, "docs/open")
		time.Sleep(90 * time.Second)
		expect("docs/open", "cc", false)
	})
}
