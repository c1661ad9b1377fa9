package stores

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"ursula/core/base/formats"
	"ursula/core/objstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

var rewrite = flag.Bool("rewrite", false, "write the golden file")

var noon = time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)

func history(t *testing.T, disk *faultfs.FS) *History {
	t.Helper()
	h, err := OpenHistory(disk, "cold.json")
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func use(t *testing.T, h *History, url string) {
	t.Helper()
	if err := h.Use(objstore.Location{URL: url}, noon); err != nil {
		t.Fatal(err)
	}
}

func TestStoresAreRemembered(t *testing.T) {
	disk := faultfs.New()
	use(t, history(t, disk), "")
	if _, err := disk.Stat("cold.json"); err == nil {
		t.Error("a node that never moved has a file")
	}
	for _, step := range []struct {
		url  string
		want []objstore.Location
	}{
		{"dir:/a", []objstore.Location{{URL: ""}}},
		{"dir:/a", []objstore.Location{{URL: ""}}},
		{"dir:/b", []objstore.Location{{URL: "dir:/a"}, {URL: ""}}},
		{"", []objstore.Location{{URL: "dir:/b"}, {URL: "dir:/a"}}},
	} {
		use(t, history(t, disk), step.url)
		if h := history(t, disk); !h.Knows(step.url) || !h.Knows("") || h.Knows("dir:/c") {
			t.Errorf("with %q: it does not know its stores", step.url)
		}
		if got := history(t, disk).Former(); !reflect.DeepEqual(got, step.want) {
			t.Errorf("with %q: former stores are %v, want %v", step.url, got, step.want)
		}
	}
	if err := history(t, disk).Forget("dir:/b"); err != nil {
		t.Fatal(err)
	}
	if got := history(t, disk).Former(); len(got) != 1 || got[0].URL != "dir:/a" {
		t.Errorf("after one is forgotten: %v", got)
	}
}

// TestWayToAFormerStore begins in S3, goes back to a directory, and finds that the endpoint has
// another name since.
func TestWayToAFormerStore(t *testing.T) {
	h, inS3 := history(t, faultfs.New()), objstore.Location{URL: "s3://b/x", Endpoint: "https://a", PathStyle: true}
	for _, step := range []struct{ use, former objstore.Location }{
		{inS3, objstore.Location{}},
		{objstore.Location{URL: "dir:/a"}, inS3},
		{objstore.Location{URL: "dir:/a", Endpoint: "https://b"}, objstore.Location{URL: "s3://b/x", Endpoint: "https://b"}},
		{objstore.Location{URL: "dir:/a"}, objstore.Location{URL: "s3://b/x", Endpoint: "https://b"}},
	} {
		if err := h.Use(step.use, noon); err != nil {
			t.Fatal(err)
		}
		if got := h.Former()[0]; got != step.former {
			t.Errorf("with %+v: the store before is %+v, want %+v", step.use, got, step.former)
		}
	}
}

// TestStoreThatReturns is told from one that all objects had left.
func TestStoreThatReturns(t *testing.T) {
	disk := faultfs.New()
	for _, step := range []struct {
		url  string
		want time.Time
	}{{"dir:/a", time.Time{}}, {"dir:/b", time.Time{}}, {"dir:/a", noon}, {"dir:/a", noon}, {"dir:/c", time.Time{}}} {
		use(t, history(t, disk), step.url)
		if _, got := history(t, disk).Before(objstore.Location{URL: step.url}, noon.Add(time.Hour)); !got.Equal(step.want) {
			t.Errorf("with %s: returned at %v, want %v", step.url, got, step.want)
		}
	}
	h := history(t, disk)
	if err := h.Forget("dir:/a"); err != nil {
		t.Fatal(err)
	}
	if former, returned := h.Before(objstore.Location{URL: "dir:/a"}, noon); !returned.IsZero() || len(former) != 3 {
		t.Errorf("a store that was forgotten returns at %v, after %v", returned, former)
	}
	if got := history(t, disk).Former(); len(got) != 2 {
		t.Errorf("%v are remembered after a mere question", got)
	}
}

func TestStoreThatCannotBeNotedIsNotUsed(t *testing.T) {
	disk := faultfs.New()
	h, broken := history(t, disk), errors.New("broken")
	disk.Inject(faultfs.Rule{Op: faultfs.OpRename, Err: broken})
	if err := h.Use(objstore.Location{URL: "dir:/a"}, noon); !errors.Is(err, broken) {
		t.Fatalf("Use: %v", err)
	}
	if h.Former() != nil {
		t.Errorf("former stores are %v", h.Former())
	}
}

func TestDamagedHistoryIsRefused(t *testing.T) {
	good := string(encode(historyState{Current: objstore.Location{URL: "dir:/a"}, Former: []objstore.Location{{}}}))
	for _, bad := range []string{"", good[:20], strings.Replace(good, "dir:/a", "dir:/b", 1)} {
		if _, err := decode([]byte(bad)); !errors.Is(err, ErrDamaged) {
			t.Errorf("%q: %v", bad, err)
		}
	}
	later := strings.Replace(good, `"version":1`, `"version":2`, 1)
	if _, err := decode([]byte(later)); !errors.Is(err, formats.ErrNewer) || errors.Is(err, ErrDamaged) {
		t.Errorf("a later version: %v", err)
	}
}

// TestGoldenHistory pins the file as version 1 has it.
func TestGoldenHistory(t *testing.T) {
	const golden = "testdata/cold.v1.json"
	want := historyState{
		Current: objstore.Location{URL: "s3://bucket/prefix", S3: objstore.S3{Endpoint: "https://s3.example.com", Region: "eu-1", KMSKey: "key", PathStyle: true}},
		Former:  []objstore.Location{{URL: "dir:/mnt/old"}, {}}, Returned: noon,
	}
	if *rewrite {
		if err := os.WriteFile(golden, encode(want), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := decode(text); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read %+v, %v; want %+v", got, err, want)
	}
	if got := string(encode(want)); got != string(text) {
		t.Errorf("written:\n%swant:\n%s", got, text)
	}
}

func TestKeptStoresAreRememberedUntilTheyReturn(t *testing.T) {
	for _, purging := range []bool{false, true} {
		disk, a := faultfs.New(), Kept{objstore.Location{URL: "dir:/a"}, purging}
		use(t, history(t, disk), "dir:/a")
		if err := history(t, disk).Keep(a); err == nil {
			t.Error("the present store is kept")
		}
		use(t, history(t, disk), "dir:/b")
		if err := history(t, disk).Keep(a); err != nil {
			t.Fatal(err)
		}
		h := history(t, disk)
		if kept := h.Kept(); len(kept) != 1 || kept[0] != a || !h.Knows(a.URL) || len(h.Former()) != 1 {
			t.Errorf("kept %v, former %v", kept, h.Former())
		}
		// Only after a purge can deletions still be in flight.
		if _, returned := h.Before(a.Location, noon); returned.IsZero() == purging {
			t.Errorf("purging %v: returned at %v", purging, returned)
		}
		use(t, h, a.URL)
		if len(history(t, disk).Kept()) > 0 {
			t.Error("the present store can be purged")
		}
	}
}

func TestKeptStoresAreLimited(t *testing.T) {
	h := history(t, faultfs.New())
	for i := range maxKept + 2 {
		before := h.Current()
		use(t, h, fmt.Sprint("dir:/", i))
		if err := h.Keep(Kept{Location: before}); err != nil {
			t.Fatal(err)
		}
	}
	if kept := h.Kept(); len(kept) != maxKept || kept[0].URL != fmt.Sprint("dir:/", maxKept) {
		t.Errorf("kept %v", kept)
	}
}
