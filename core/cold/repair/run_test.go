package repair_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair"
	"ursula/core/cold/search"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

const streamBytes = 3 * coldobject.BlockSize

// lost is an object with all bytes of one stream.
type lost struct {
	repair.Range
	data, content []byte
	live          int64
	replaced      [streamBytes / coldobject.BlockSize]bool
}

// cluster has one group, which lacks some objects. Its pages have two entries.
type cluster struct {
	repair.Cluster
	t *testing.T

	mu        sync.Mutex
	objects   map[string]*lost
	changes   int
	calls     int
	fail      func(call int) error
	forgets   bool // the cluster acknowledges objects, and still lacks them
	finished  error
	sized     bool     // the cluster knows the sizes of its objects
	first     uint64   // the number of the first object
	backups   []string // those that need the objects
	accept    []string
	refuses   bool // the cluster finds that no copy fits
	unchecked []repair.UncheckedObject
}

func newCluster(t *testing.T, objects int) *cluster {
	c := &cluster{t: t, first: stream.FirstRandomCounter, objects: make(map[string]*lost), fail: func(int) error { return nil }}
	for i := range objects {
		c.lose(i)
	}
	return c
}

func (c *cluster) lose(i int) {
	id, name, data := coldobject.Of(0, c.first+uint64(i)), stream.Name(fmt.Sprint("v1/s", i)), bytes.Repeat([]byte{byte('a' + i)}, streamBytes)
	built, err := coldobject.Build(nil, id, []coldobject.Range{{Name: name, ID: 7, To: streamBytes, Parts: [][]byte{data}, Ends: []uint64{streamBytes}}})
	if err != nil {
		c.t.Fatal(err)
	}
	want := search.Stream{Name: name, ID: 7, Tail: streamBytes}.Want(0, streamBytes, id, 0)
	c.objects[id.Key()] = &lost{Want: want, Key: id.Key(), FromOffset: "first", ToOffset: "last", live: streamBytes, data: data, content: bytes.Join(built.Parts, nil)}
}

// copies returns a store with the lost objects. If block is not negative, that block of each is
// damaged.
func (c *cluster) copies(block int) *dirstore.Store {
	store, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "/cold"})
	for key, o := range c.objects {
		content := slices.Clone(o.content)
		if block >= 0 {
			content[block*coldobject.BlockSize+1000]++
		}
		err = errors.Join(err, store.Put(c.t.Context(), key, content))
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return store
}

func (c *cluster) call(do func()) error {
	time.Sleep(time.Millisecond) // lets concurrent runs take turns
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls++
	err := c.fail(c.calls)
	if err == nil {
		do()
	}
	return err
}

func (c *cluster) page(after string, visit func(*lost)) (next string) {
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(c.objects)), func(key string) bool { return key < after })
	for i, key := range keys {
		if i == 2 {
			return key
		}
		visit(c.objects[key])
	}
	return ""
}

func (c *cluster) Describe(context.Context) (repair.Description, error) {
	return repair.Description{Groups: 1, Identity: manifest.StoreIdentity{Store: "ours"}}, c.call(func() {})
}

func (c *cluster) Finish(context.Context) error {
	return errors.Join(c.call(func() { c.changes++ }), c.finished)
}

func (c *cluster) Objects(_ context.Context, q repair.Query) (p repair.ObjectPage, err error) {
	err = c.call(func() {
		for _, u := range c.unchecked {
			p.Unchecked, p.Archived = append(p.Unchecked, u), append(p.Archived, u.Key)
		}
		p.Next = c.page(q.After, func(o *lost) {
			lacking := repair.Object{Key: o.Key, Bytes: o.live, Backups: c.backups}
			if c.sized {
				lacking.Size = int64(len(o.content))
			}
			p.Objects = append(p.Objects, lacking)
		})
	})
	return p, err
}

func (c *cluster) Ranges(_ context.Context, q repair.Query) (p repair.RangePage, err error) {
	err = c.call(func() {
		p.Next = c.page(q.After, func(o *lost) {
			for block, replaced := range o.replaced {
				if r := o.Range; !replaced {
					r.From, r.To = uint64(block)*coldobject.BlockSize, uint64(block+1)*coldobject.BlockSize
					r.Offset, r.FromOffset, r.ToOffset = r.From, fmt.Sprint(block), fmt.Sprint(block+1)
					p.Ranges = append(p.Ranges, r)
				}
			}
		})
	})
	return p, err
}

func (c *cluster) Put(_ context.Context, _ uint32, key string, content []byte) (outcome repair.Outcome, err error) {
	if c.refuses {
		return "", repair.ErrRefused
	}
	err = c.call(func() {
		c.changes, outcome = c.changes+1, repair.Unneeded
		if o := c.objects[key]; o != nil {
			if outcome = repair.Stored; !bytes.Equal(content, o.content) {
				c.t.Errorf("%s gets other bytes", key)
			}
			if !c.forgets {
				delete(c.objects, key)
			}
		}
	})
	return outcome, err
}

func (c *cluster) Replace(_ context.Context, _ uint32, with []repair.Replacement) (outcomes []repair.Outcome, err error) {
	err = c.call(func() {
		c.changes++
		for _, r := range with {
			outcome := repair.Unneeded
			for key, o := range c.objects {
				if block := r.From / coldobject.BlockSize; string(o.Name) == r.Name && !o.replaced[block] {
					if o.replaced[block], outcome = true, repair.Stored; !bytes.Equal(r.Data, o.data[r.From:][:coldobject.BlockSize]) {
						c.t.Errorf("%s gets other bytes", r.Name)
					}
				}
				if !slices.Contains(o.replaced[:], false) {
					delete(c.objects, key)
				}
			}
			outcomes = append(outcomes, outcome)
		}
	})
	return outcomes, err
}

type result struct {
	repair.Summary
	err    error
	events []repair.Event
}

func (c *cluster) run(dryRun bool, sources ...repair.Source) (r result) {
	r.Summary, r.err = repair.Run(c.t.Context(), c, repair.Options{
		Accept: c.accept, DryRun: dryRun, Open: func(context.Context, repair.Description) []repair.Source { return sources },
		Report: func(e repair.Event) { r.events = append(r.events, e) },
	})
	return r
}

func (r result) of(kind repair.Kind) (lines []string) {
	for _, e := range r.events {
		if e.Kind == kind {
			lines = append(lines, strings.Join(strings.Fields(fmt.Sprint(e.Span.Name, " ", e.Span.From, " ", e.Span.To, " ", e.Source)), " "))
		}
	}
	return lines
}

func own(name string, stores ...objstore.Store) repair.Source {
	return repair.Source{Name: name, Stores: stores, Own: true}
}

func inBubble(t *testing.T, objects int, test func(*testing.T, *cluster)) {
	synctest.Test(t, func(t *testing.T) { test(t, newCluster(t, objects)) })
}

func TestADryRunPredictsTheRepair(t *testing.T) {
	for name, test := range map[string]struct {
		damaged []int // a block of each source
		want    repair.Summary
		lost    string
	}{
		"a whole copy after a damaged one": {[]int{1, -1}, repair.Summary{Objects: 3}, "[]"},
		"two damaged copies":               {[]int{0, 2}, repair.Summary{Bytes: 3 * streamBytes}, "[]"},
		"a block without a copy":           {[]int{1}, repair.Summary{Bytes: 2 * streamBytes, LostBytes: streamBytes}, "[v1/s0 1 2 v1/s1 1 2 v1/s2 1 2]"},
		"no copy":                          {nil, repair.Summary{LostBytes: 3 * streamBytes}, "[v1/s0 0 3 v1/s1 0 3 v1/s2 0 3]"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, c *cluster) {
				var sources []repair.Source
				for _, block := range test.damaged {
					sources = append(sources, own(fmt.Sprint(block), c.copies(block)))
				}
				for _, dryRun := range []bool{true, false} {
					r := c.run(dryRun, sources...)
					if lost := fmt.Sprint(r.of(repair.LostBytes)); r.Summary != test.want || lost != test.lost {
						t.Errorf("dry run %v: %+v and %s, want %+v and %s", dryRun, r.Summary, lost, test.want, test.lost)
					}
					if lacks := test.want.LostBytes > 0; (r.err != nil) != lacks || errors.Is(r.err, repair.ErrLacking) != lacks {
						t.Errorf("dry run %v: %v", dryRun, r.err)
					}
					if dryRun && c.changes > 0 {
						t.Errorf("the dry run has made %d changes", c.changes)
					}
				}
			})
		})
	}
}

// denied is a store that refuses its listings, or the reads of one key.
type denied struct {
	objstore.Store
	key string
}

var errDenied = objstore.Unavailable(errors.New("access denied"))

func (d denied) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if key == d.key {
		return 0, errDenied
	}
	return d.Store.Get(ctx, key, dst, offset)
}

func (d denied) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	if d.key == "" {
		return func(yield func(objstore.Object, error) bool) { yield(objstore.Object{}, errDenied) }
	}
	return d.Store.List(ctx, prefix)
}

func TestAFailingSourceIsReportedAndTheOthersAreUsed(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		r := c.run(false, repair.Source{Name: "closed", Err: errDenied}, own("unlisted", denied{Store: c.copies(-1)}),
			own("partly", denied{c.copies(-1), coldobject.Of(0, c.first+1).Key()}))
		want := repair.Summary{Objects: 2, LostBytes: streamBytes, Unread: 3}
		if got := fmt.Sprint(r.of(repair.NotSearched), r.of(repair.Searched)); r.Summary != want || got != "[closed unlisted] [partly]" {
			t.Errorf("%+v and %s, want %+v", r.Summary, got, want)
		}
	})
}

func TestARandomKeyIsProofOnlyInTheClustersOwnPrefix(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		newest, older := c.copies(-1), c.copies(-1)
		for store, owner := range map[*dirstore.Store]string{newest: "ours", older: "theirs"} {
			if err := manifest.Claim(t.Context(), store, manifest.StoreIdentity{Store: owner, Epoch: 1, Groups: 1}); err != nil {
				t.Fatal(err)
			}
		}
		reused := own("the versions of a reused prefix", newest, older)
		reused.Versions = true
		if r := c.run(false, repair.Source{Name: "another's store", Stores: []objstore.Store{older}}); r.Summary != (repair.Summary{LostBytes: streamBytes}) {
			t.Errorf("from another store: %+v", r.Summary)
		}
		if r := c.run(false, reused); r.Summary != (repair.Summary{Objects: 1}) {
			t.Errorf("from old versions: %+v", r.Summary)
		}
	})
}

// asRelease06 replaces the lost objects with one whose key is reusable, and returns a store with
// that and one with another history's.
func (c *cluster) asRelease06() (ours, theirs objstore.Store, o *lost) {
	clear(c.objects)
	c.first = 0
	c.lose(1)
	o, theirs = c.objects[coldobject.Of(0, 1).Key()], c.copies(-1)
	other, err := coldobject.Build(nil, o.Object, []coldobject.Range{{Name: o.Name, ID: 7, To: streamBytes, Parts: [][]byte{make([]byte, streamBytes)}, Ends: []uint64{streamBytes}}})
	if err == nil {
		err = theirs.Put(c.t.Context(), o.Key, other.Parts...)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return c.copies(-1), theirs, o
}

func (r result) acceptable() []repair.Event {
	return slices.DeleteFunc(slices.Clone(r.events), func(e repair.Event) bool { return e.Kind != repair.Acceptable })
}

func TestACopyUnderAReusableKeyNeedsConsent(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, c *cluster) {
		ours, theirs, _ := c.asRelease06()
		var name string
		for _, dryRun := range []bool{true, false} {
			r := c.run(dryRun, own("a", ours, ours))
			copies := r.acceptable()
			if r.Summary != (repair.Summary{LostBytes: streamBytes}) || len(copies) != 1 || copies[0].Rivals || !repair.IsCopyName(copies[0].Copy) {
				t.Fatalf("dry run %v: %+v, %+v", dryRun, r.Summary, copies)
			}
			name = copies[0].Copy
		}
		if copies := c.run(false, own("a", theirs, ours)).acceptable(); len(copies) != 2 || !copies[0].Rivals || !copies[1].Rivals {
			t.Errorf("two histories: %+v", copies)
		}
		c.accept = []string{name}
		if r := c.run(false, own("a", theirs, ours)); r.err != nil || r.Objects != 1 || len(r.acceptable()) > 0 {
			t.Errorf("with consent: %+v, %v", r.Summary, r.err)
		}
	})
}

func TestADamagedObjectIsARivalIfAnIntactBlockDiffers(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, c *cluster) {
		ours, theirs, o := c.asRelease06()
		flipped, truncated := c.copies(0), c.copies(-1)
		if err := truncated.Put(t.Context(), o.Key, o.content[:2*coldobject.BlockSize]); err != nil {
			t.Fatal(err)
		}
		for name, damaged := range map[string]objstore.Store{"flipped": flipped, "truncated": truncated} {
			for old, want := range map[objstore.Store]bool{ours: false, theirs: true} {
				copies := c.run(false, own("the store", damaged), own("its old versions", old)).acceptable()
				if len(copies) != 1 || copies[0].Rivals != want {
					t.Errorf("%s: %+v, want Rivals %v", name, copies, want)
				}
			}
		}
	})
}

func TestTheReportSaysWhereAppendsAreJoined(t *testing.T) {
	for name, test := range map[string]struct{ json, index, want bool }{
		"no index":                  {want: true},
		"another copy has an index": {index: true},
		"messages show their ends":  {json: true},
	} {
		inBubble(t, 1, func(t *testing.T, c *cluster) {
			o, store := c.objects[coldobject.Of(0, c.first).Key()], c.copies(-1)
			if err := store.Put(t.Context(), o.Key, o.content[:len(o.content)-1]); err != nil {
				t.Fatal(err)
			}
			o.JSON = test.json
			sources := []repair.Source{{Name: "cache", Stores: []objstore.Store{store}, Own: true, Cache: true}}
			if test.index {
				sources = append(sources, own("damaged", c.copies(1)))
			}
			for _, dryRun := range []bool{true, false} {
				r := c.run(dryRun, sources...)
				joined := slices.ContainsFunc(r.events, func(e repair.Event) bool { return e.Joined })
				if r.err != nil || r.Bytes != streamBytes || joined != test.want {
					t.Errorf("%s, dry run %v: %v, %+v", name, dryRun, r.err, r.events)
				}
			}
		})
	}
}

func TestTheDigestProvesAWholeCopyForABackup(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, c *cluster) {
		ours, theirs, o := c.asRelease06()
		m := stream.NewMachine(0)
		m.Apply(&stream.Command{Op: stream.OpCreate, Name: o.Name, ContentType: stream.DefaultContentType, Expiry: stream.Forever()}, nil)
		m.Apply(&stream.Command{Op: stream.OpAppend, Name: o.Name, ContentType: stream.DefaultContentType, Data: o.data}, nil)
		state := m.Freeze()
		defer state.Release()
		info, _ := state.Info(o.Name)
		o.Digest, c.backups = search.NewStream(nil, 0, &info).Digest, []string{"b"}
		if r := c.run(false, own("a", theirs, ours)); r.err != nil || r.Summary != (repair.Summary{Objects: 1}) {
			t.Errorf("%+v, %v", r.Summary, r.err)
		}
	})
}

func TestOnlyNeededBytesReturnFromACache(t *testing.T) {
	for name, test := range map[string]struct {
		live    int64
		backups []string
		want    repair.Summary
	}{
		"all are live":      {streamBytes, nil, repair.Summary{Objects: 1}},
		"some are deleted":  {1, nil, repair.Summary{Bytes: streamBytes}},
		"a backup has them": {1, []string{"b"}, repair.Summary{Objects: 1}},
	} {
		inBubble(t, 1, func(t *testing.T, c *cluster) {
			cache := own("cache", c.copies(-1))
			cache.Cache, c.backups, c.objects[coldobject.Of(0, c.first).Key()].live = true, test.backups, test.live
			if r := c.run(false, cache); r.err != nil || r.Summary != test.want {
				t.Errorf("%s: %+v, %v", name, r.Summary, r.err)
			}
		})
	}
}

// After a rollback, release 0.6 used keys again. The stream has no digest that would refute the
// other history's bytes.
func TestNoRangeIsTakenFromAnotherObjectOfTheSameKey(t *testing.T) {
	for _, sameSize := range []bool{false, true} {
		inBubble(t, 1, func(t *testing.T, c *cluster) {
			c.sized, c.refuses = true, sameSize
			_, store, o := c.asRelease06()
			id := o.Object
			ranges := []coldobject.Range{{
				Name: o.Name, ID: 7, To: streamBytes, Parts: [][]byte{bytes.Repeat([]byte("x"), streamBytes)}, Ends: []uint64{streamBytes},
			}}
			if !sameSize {
				ranges = append(ranges, coldobject.Range{Name: "v1/z", ID: 8, To: 1, Parts: [][]byte{{'z'}}, Ends: []uint64{1}})
			}
			other, err := coldobject.Build(nil, id, ranges)
			if err == nil {
				err = store.Put(t.Context(), id.Key(), other.Parts...)
			}
			if err != nil {
				t.Fatal(err)
			}
			if r := c.run(false, own("a former store", store)); r.Summary != (repair.Summary{LostBytes: streamBytes}) {
				t.Errorf("same size %v: %+v", sameSize, r.Summary)
			}
		})
	}
}

func TestARepairSurvivesAnElectionOrAnInterruptionAtEachCall(t *testing.T) {
	for _, failure := range []error{errors.New("no leader"), repair.ErrUnsupported} {
		for at, reached := 1, true; reached; at++ {
			inBubble(t, 1, func(t *testing.T, c *cluster) {
				sources := []repair.Source{own("a", c.copies(0)), own("b", c.copies(1))}
				c.fail = func(call int) error {
					if call == at {
						return failure
					}
					return nil
				}
				r := c.run(false, sources...)
				if reached = c.calls >= at; reached && failure == repair.ErrUnsupported {
					if !errors.Is(r.err, failure) {
						t.Errorf("interrupted at call %d: %v", at, r.err)
					}
					r = c.run(false, sources...)
				}
				if r.err != nil || len(c.objects) > 0 {
					t.Errorf("%v at call %d: %v, and %d objects lack", failure, at, r.err, len(c.objects))
				}
			})
		}
	}
}

func TestTwoRepairsAtOnceBothSucceed(t *testing.T) {
	inBubble(t, 5, func(t *testing.T, c *cluster) {
		source, other := own("copy", c.copies(-1)), make(chan result)
		go func() { other <- c.run(false, source) }()
		if a, b := c.run(false, source), <-other; a.err != nil || b.err != nil || a.Objects+b.Objects != 5 {
			t.Errorf("%+v, %v; %+v, %v", a.Summary, a.err, b.Summary, b.err)
		}
	})
}

func TestOnlyTheClusterConfirmsSuccess(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		source := own("copy", c.copies(-1))
		c.forgets = true
		if r := c.run(false, source); !errors.Is(r.err, repair.ErrLacking) {
			t.Errorf("with an object that stays lost: %v", r.err)
		}
		c.forgets, c.finished = false, errors.New("the store is full")
		if r := c.run(false, source); !errors.Is(r.err, c.finished) {
			t.Errorf("without a checkpoint: %v", r.err)
		}
	})
}

func TestALossDuringTheRunIsSearchedFor(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		source := own("copy", c.copies(-1))
		clear(c.objects)
		c.fail = func(call int) error {
			if call == 3 { // Finish
				c.lose(0)
			}
			return nil
		}
		if r := c.run(false, source); r.err != nil || r.Objects != 1 {
			t.Errorf("%+v, %v", r.Summary, r.err)
		}
	})
}

func TestTheReportTellsEmptySourcesFromThoseWithoutProof(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		r := c.run(false, own("damaged", c.copies(1)), repair.Source{Name: "unknown", Stores: []objstore.Store{c.copies(-1)}},
			repair.Source{Name: "mistyped", Stores: []objstore.Store{newCluster(t, 0).copies(-1)}})
		if got := fmt.Sprint(r.of(repair.Searched), r.of(repair.Unproven), r.of(repair.Empty)); got != "[damaged unknown] [unknown] [mistyped]" {
			t.Errorf("searched, unproven and empty: %s", got)
		}
	})
}
