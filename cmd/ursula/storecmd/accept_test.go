package storecmd

import (
	"bytes"
	"context"
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/repair"
	"ursula/core/cold/repair/leader"
	"ursula/core/cold/search"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
)

// lackingCluster lacks one object, and reads a former store.
type lackingCluster struct {
	repair.Cluster
	former  objstore.Store
	lacking []repair.Range
	put     []byte
}

func (c *lackingCluster) Describe(context.Context) (repair.Description, error) {
	return repair.Description{Groups: 1}, nil
}

func (c *lackingCluster) Check(context.Context, repair.Check) ([]repair.Checked, error) {
	return nil, nil
}

func (c *lackingCluster) Finish(context.Context) error { return nil }

func (c *lackingCluster) Objects(context.Context, repair.Query) (page repair.ObjectPage, _ error) {
	for _, r := range c.lacking {
		page.Objects = append(page.Objects, repair.Object{Key: r.Key, Bytes: int64(r.To)})
	}
	return page, nil
}

func (c *lackingCluster) Ranges(context.Context, repair.Query) (repair.RangePage, error) {
	return repair.RangePage{Ranges: c.lacking}, nil
}

func (c *lackingCluster) Read(ctx context.Context, r repair.Read) (repair.Part, error) {
	return leader.ReadFrom(ctx, c.former, r)
}

func (c *lackingCluster) List(ctx context.Context, l repair.Listing) (repair.ListingPage, error) {
	return leader.ListFrom(ctx, c.former, l)
}

func (c *lackingCluster) Put(_ context.Context, _ uint32, _ string, content []byte) (repair.Outcome, error) {
	c.lacking, c.put = nil, content
	return repair.Stored, nil
}

func TestThePrintedCommandAcceptsOnlyTheCopyThatItNames(t *testing.T) {
	id := coldobject.Of(0, 1) // as release 0.6 numbered them
	store, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "/cold"})
	if err != nil {
		t.Fatal(err)
	}
	write := func(data string) []byte {
		built, err := coldobject.Build(nil, id, []coldobject.Range{{Name: "v1/s", ID: 7, To: 4, Parts: [][]byte{[]byte(data)}}})
		if err == nil {
			err = store.Put(t.Context(), id.Key(), built.Parts...)
		}
		if err != nil {
			t.Fatal(err)
		}
		return bytes.Join(built.Parts, nil)
	}
	want := search.Stream{Name: "v1/s", ID: 7, Tail: 4}.Want(0, 4, id, 0)
	c := &lackingCluster{former: store, lacking: []repair.Range{{Want: want, Key: id.Key()}}}
	run := func(args ...string) (string, error) {
		var out strings.Builder
		cmd := NewRepair(func(context.Context) (repair.Cluster, error) { return c, nil })
		cmd.SilenceUsage = true
		cmd.SetOut(&out)
		cmd.SetErr(io.Discard)
		cmd.SetArgs(args)
		err := cmd.ExecuteContext(t.Context())
		return out.String(), err
	}

	write("ours")
	out, err := run("--dry-run")
	printed := regexp.MustCompile(`(?m)^  repair (--accept-copy=\S+)$`).FindStringSubmatch(out)
	if !errors.Is(err, repair.ErrLacking) || printed == nil {
		t.Fatalf("without consent: %v\n%s", err, out)
	}
	if !strings.Contains(err.Error(), "--accept-copy") {
		t.Errorf("the advice omits the unproven copy: %v", err)
	}
	write("else")
	if out, err := run(printed[1]); !errors.Is(err, repair.ErrLacking) || c.put != nil {
		t.Fatalf("with other bytes under the key: %v\n%s", err, out)
	}
	content := write("ours")
	if out, err := run(printed[1], "--dry-run"); err != nil || c.put != nil {
		t.Fatalf("in a dry run: %v\n%s", err, out)
	}
	if out, err := run(printed[1]); err != nil || !bytes.Equal(c.put, content) {
		t.Fatalf("with consent: %v\n%s", err, out)
	}
}

func TestARebuiltSpanSaysThatItsAppendsAreJoined(t *testing.T) {
	for _, joined := range []bool{false, true} {
		line := describeSpan(repair.Event{Span: repair.Span{Name: "v1/s", From: "a", To: "b"}, Joined: joined})
		if strings.Contains(line, "without the boundaries") != joined {
			t.Errorf("joined %v: %s", joined, line)
		}
	}
}

func TestTheCommandThatAcceptsCopiesRepeatsTheArguments(t *testing.T) {
	cmd := NewRepair(nil)
	if err := cmd.ParseFlags([]string{"--dry-run", "--from", "dir:/it's here", "--from", "s3://b/p", "--s3-path-style"}); err != nil {
		t.Fatal(err)
	}
	const want = `repair --from='dir:/it'\''s here' --from=s3://b/p --s3-path-style=true --accept-copy=a@1 --accept-copy=b@2 key`
	if got := acceptCommand(cmd, []string{"key"}, []string{"b@2", "a@1"}); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
