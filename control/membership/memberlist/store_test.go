package memberlist_test

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/membership"
	"ursula/control/membership/memberlist"
	"ursula/control/placement"
)

// directory keeps files in memory.
type directory struct {
	files map[string][]byte
	full  error // nil, or why nothing can be saved
}

func (d *directory) Load(name string) ([]byte, error) { return d.files[name], nil }

func (d *directory) Save(name string, content []byte) error {
	if d.full == nil {
		d.files[name] = content
	}
	return d.full
}

// record is a replicated value on which another node is faster at the first attempt.
type record struct {
	mu      sync.Mutex
	value   []byte
	version uint64
	changed chan struct{}
	faster  func([]byte) []byte
}

func (r *record) Next(ctx context.Context, version uint64) ([]byte, uint64, error) {
	for {
		r.mu.Lock()
		value, now, changed := r.value, r.version, r.changed
		r.mu.Unlock()
		if now != version {
			return value, now, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, now, context.Cause(ctx)
		}
	}
}

func (r *record) Update(_ context.Context, change func([]byte) ([]byte, error)) error {
	if _, err := change(r.value); err != nil {
		return err
	}
	if r.faster != nil {
		r.set(r.faster(r.value))
		r.faster = nil
	}
	after, err := change(r.value)
	if err == nil && after != nil {
		r.set(after)
	}
	return err
}

func (r *record) set(value []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.value, r.version = value, r.version+1
	close(r.changed)
	r.changed = make(chan struct{})
}

func first(t *testing.T) membership.List {
	t.Helper()
	l, err := membership.First("c", 4, []membership.InitialMember{{ID: "1", Address: "h:1", Disk: "d1"}}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func add(id string) func(membership.List) (membership.List, error) {
	return func(l membership.List) (membership.List, error) {
		return l.Add(membership.Peer{ID: id, Address: "h:" + id}, time.Now())
	}
}

func encoded(t *testing.T, l membership.List, err error) []byte {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	value, err := l.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return value
}

func TestTheNewestMemberListOutlivesAStart(t *testing.T) {
	d := &directory{files: map[string][]byte{}}
	var told, placed []uint64
	open := func() *memberlist.Store {
		s, err := memberlist.Open(d, func(l membership.List) { told = append(told, l.Version) },
			func(p placement.Placement) { placed = append(placed, p.Version) })
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s, one := open(), first(t)
	two, err := add("2")(one)
	begin, next := placement.First([]string{"1", "2"}, 4, 1), placement.Placement{Version: 2, Groups: [][]string{{"2"}}}
	if err := errors.Join(err, s.SetInitialMembers([]membership.InitialMember{{ID: "1"}}, begin), s.Learn(two), s.Learn(one),
		s.LearnPlacement(next), s.LearnPlacement(begin)); err != nil {
		t.Fatal(err)
	}
	s = open()
	if !reflect.DeepEqual(s.Placement(), next) || !slices.Equal(placed, []uint64{2}) {
		t.Errorf("placement %+v, told of %v", s.Placement(), placed)
	}
	if s.List().Version != 2 || len(s.InitialMembers()) != 1 || len(told) != 1 {
		t.Errorf("version %d, founders %v, told of %v", s.List().Version, s.InitialMembers(), told)
	}
	if err := s.Await(t.Context()); err != nil {
		t.Error(err)
	}
	three, err := add("3")(two)
	if d.full = errors.New("full"); err != nil || !errors.Is(s.Learn(three), d.full) {
		t.Error("a full disk is not told")
	}
	if s.List().Version != 3 || len(told) != 2 {
		t.Errorf("version %d is in force on a full disk, told of %v", s.List().Version, told)
	}
	d.files["members.json"] = []byte("{")
	if _, err := memberlist.Open(d, nil, nil); err == nil {
		t.Error("a damaged file is taken for a member list")
	}
}

// A member list arrives while an older one is being told.
func TestTheNewestMemberListIsToldLast(t *testing.T) {
	one := first(t)
	two, err := add("2")(one)
	if err != nil {
		t.Fatal(err)
	}
	var s *memberlist.Store
	var told []uint64
	learned := make(chan struct{})
	s, err = memberlist.Open(&directory{files: map[string][]byte{}}, func(l membership.List) {
		if l.Version == one.Version {
			go func() {
				defer close(learned)
				_ = s.Learn(two)
			}()
			select {
			case <-learned:
			case <-time.After(50 * time.Millisecond):
			}
		}
		told = append(told, l.Version)
	}, nil)
	if err := errors.Join(err, s.Learn(one)); err != nil {
		t.Fatal(err)
	}
	<-learned
	if !slices.Equal(told, []uint64{1, 2}) {
		t.Errorf("told of versions %v", told)
	}
}

// Each change is made of the newest member list, also when another node was faster.
func TestChangesOfTheSharedMemberList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &directory{files: map[string][]byte{}}
		s, err := memberlist.Open(d, func(membership.List) {}, func(placement.Placement) {})
		if err != nil {
			t.Fatal(err)
		}
		shared := &record{value: encoded(t, first(t), nil), version: 1, changed: make(chan struct{})}
		shared.faster = func(value []byte) []byte {
			l, err := membership.DecodeList(value)
			if err == nil {
				l, err = add("2")(l)
			}
			return encoded(t, l, err)
		}
		places := &record{changed: make(chan struct{})}
		list := memberlist.Replicated{Store: s, Members: shared, Placements: places}
		ctx, stop := context.WithCancel(t.Context())
		go list.Follow(ctx, slog.New(slog.DiscardHandler))
		synctest.Wait()
		if s.List().Version != 1 {
			t.Errorf("version %d was not followed", s.List().Version)
		}
		if err := list.Update(t.Context(), add("3")); err != nil || len(s.List().Members) != 3 {
			t.Errorf("%v, %v", s.List().Members, err)
		}
		before := shared.version
		if err := list.Update(t.Context(), add("3")); err != nil || shared.version != before {
			t.Errorf("the same change again: %v, version %d", err, shared.version)
		}
		for i := range 2 {
			l, err := add(strconv.Itoa(4 + i))(s.List())
			shared.set(encoded(t, l, err))
			synctest.Wait()
		}
		if len(s.List().Members) != 5 {
			t.Errorf("followed: %v", s.List().Members)
		}
		if err := list.UpdatePlacement(t.Context(), func(p placement.Placement) (placement.Placement, error) {
			return placement.Placement{Version: p.Version + 1, Groups: [][]string{{"1"}}}, nil
		}); err != nil || places.version != 1 || s.Placement().Version != 1 {
			t.Errorf("placement %+v, %v", s.Placement(), err)
		}
		stop()
		synctest.Wait()
	})
}

// hungDirectory saves nothing until resume is closed.
type hungDirectory struct {
	memberlist.Directory
	resume chan struct{}
}

func (d hungDirectory) Save(name string, content []byte) error {
	<-d.resume
	return d.Directory.Save(name, content)
}

func TestReadersDoNotWaitForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := hungDirectory{&directory{files: map[string][]byte{}}, make(chan struct{})}
		s, err := memberlist.Open(d, func(membership.List) {}, func(placement.Placement) {})
		if err != nil {
			t.Fatal(err)
		}
		learnt := make(chan error)
		go func() { learnt <- s.Learn(membership.List{Version: 1}) }()
		synctest.Wait()
		if s.List().Version != 0 || s.Placement().Version != 0 {
			t.Error("a value is in force before it is saved")
		}
		close(d.resume)
		if err := <-learnt; err != nil || s.List().Version != 1 {
			t.Errorf("the list has version %d (%v), want 1", s.List().Version, err)
		}
	})
}

// A member of release 0.1 needs its list before the migration, to know which members to wait for.
func TestTheListOfRelease01IsRead(t *testing.T) {
	d := &directory{files: map[string][]byte{"members.json": []byte(`{"roster":{"version":2}}`)}}
	s, err := memberlist.Open(d, func(membership.List) {}, func(placement.Placement) {})
	if err != nil || s.List().Version != 2 {
		t.Fatalf("got the list %+v and the error %v, want version 2", s.List(), err)
	}
	if err := s.Learn(membership.List{Version: 3}); err != nil {
		t.Fatal(err)
	}
	if s, err = memberlist.Open(d, nil, nil); err != nil || s.List().Version != 3 {
		t.Errorf("after a newer list: got %+v and the error %v, want version 3", s.List(), err)
	}
}
