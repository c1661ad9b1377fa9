package bootstrap_test

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/membership"
	"ursula/control/membership/bootstrap"
	"ursula/control/membership/memberlist"
	"ursula/control/placement"
	"ursula/core/base/feature"
	"ursula/core/base/rpc"
)

// node is a data directory, and the process that starts on it.
type node struct {
	network *network
	id      string
	*bootstrap.Bootstrap

	checkStore func(context.Context) error

	mu       sync.Mutex
	files    map[string][]byte
	self     membership.Hello
	voters   []string
	formed   int
	crashes  bool // the process crashes before the directory is formed
	traits   membership.Traits
	recorded uint64 // feature version
}

var errCrash = errors.New("power cut")

func (n *node) Load(name string) ([]byte, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.files[name], nil
}

func (n *node) Save(name string, content []byte) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.files[name] = content
	return nil
}

func (n *node) Describe() membership.Hello {
	n.mu.Lock()
	defer n.mu.Unlock()
	self := n.self
	if self.Upgrade = membership.Recorded; n.recorded < feature.Oldest {
		self.Upgrade = membership.Supported
	}
	return self
}

func (n *node) Form(cluster string, groups int, voters []string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.crashes {
		n.crashes = false
		return errCrash
	}
	n.self.Cluster, n.self.Groups, n.voters = cluster, groups, voters
	n.formed++
	return nil
}

func (n *node) RecordFeatureVersion(version uint64) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.recorded = max(n.recorded, version)
	return nil
}

// network carries questions to the nodes that run.
type network struct {
	rpc.Caller
	mu      sync.Mutex
	running map[string]*node
	shared  membership.List // the cluster's member list
}

var errAway = errors.New("nobody listens")

func (w *network) at(id string) (*node, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := w.running[id]; n != nil {
		return n, nil
	}
	return nil, errAway
}

func (w *network) Call(ctx context.Context, peer string, m rpc.Method, payload ...[]byte) ([]byte, error) {
	n, err := w.at(peer)
	if err != nil {
		return nil, err
	}
	if m == rpc.Hello {
		return n.Answer(payload[0])
	}
	return n.AnswerJoin(ctx, payload[0], func(_ context.Context, change func(membership.List) (membership.List, error)) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		after, err := change(w.shared)
		if err == nil {
			w.shared, err = after, n.Members.Learn(after)
		}
		return err
	})
}

func (w *network) empty(id string) *node {
	return &node{
		network: w, id: id, files: map[string][]byte{},
		traits: membership.Traits{Extensions: true, FeatureVersion: feature.Oldest},
		self:   membership.Hello{Node: id, Disk: "directory-" + id, Empty: true},
	}
}

// start runs the bootstrap of a node, whose outcome the channel gets.
func (n *node) start(t *testing.T, peers ...string) <-chan error {
	t.Helper()
	members, err := memberlist.Open(n, func(membership.List) {}, func(placement.Placement) {})
	if err != nil {
		t.Fatal(err)
	}
	n.Bootstrap = &bootstrap.Bootstrap{
		Directory: n, Members: members, Peers: n.network, Address: "h:" + n.id, Groups: 6, Traits: n.traits,
		CheckStore: n.checkStore, Step: func(string) {}, Log: slog.New(slog.DiscardHandler),
	}
	for _, id := range peers {
		n.Listed = append(n.Listed, membership.Peer{ID: id, Address: "h:" + id})
	}
	n.network.mu.Lock()
	n.network.running[n.id] = n
	n.network.mu.Unlock()
	done := make(chan error, 1)
	go func() { done <- n.Run(t.Context()) }()
	return done
}

func want(t *testing.T, done <-chan error) {
	t.Helper()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// Three empty nodes begin one cluster, however late one of them starts, and though one
// crashes between what it stores first and what it stores last.
func TestThreeNodesBeginOneCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &network{running: map[string]*node{}}
		one, two, three := w.empty("1"), w.empty("2"), w.empty("3")
		two.crashes = true
		first, second := one.start(t, "1", "2", "3"), two.start(t, "1", "2", "3")
		time.Sleep(time.Minute)
		if one.formed+two.formed > 0 {
			t.Fatal("two of three began a cluster")
		}
		third := three.start(t, "1", "2", "3")
		if err := <-second; !errors.Is(err, errCrash) {
			t.Errorf("the crash: %v", err)
		}
		want(t, first)
		want(t, third)
		want(t, two.start(t, "1", "2", "3"))
		for _, n := range []*node{one, two, three} {
			if n.self.Cluster != one.self.Cluster || n.self.Groups != 6 || !slices.Equal(n.voters, []string{"1", "2", "3"}) {
				t.Errorf("node %s: %+v with the voters %v", n.id, n.self, n.voters)
			}
		}
		want(t, one.start(t, "1", "2", "3"))
		if one.formed != 1 {
			t.Errorf("formed %d times", one.formed)
		}
	})
}

// A node that is added waits for its place in the member list, and takes it with its own
// data directory. Another directory under the same name is refused.
func TestANodeJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &network{running: map[string]*node{}}
		one := w.empty("1")
		one.self.Empty = false
		want(t, one.start(t, "1"))
		w.shared, _ = membership.First(one.self.Cluster, 6, one.Members.InitialMembers(), time.Now())
		learn := func(l membership.List, err error) {
			t.Helper()
			w.mu.Lock() // who waits for the list looks at it at once
			defer w.mu.Unlock()
			if err = errors.Join(err, one.Members.Learn(l)); err != nil {
				t.Fatal(err)
			}
			w.shared = l
		}
		learn(w.shared, nil)
		two := w.empty("2")
		joined := two.start(t, "1")
		time.Sleep(time.Minute)
		if two.formed > 0 {
			t.Fatal("a node took part that nobody had added")
		}
		learn(w.shared.Add(membership.Peer{ID: "2", Address: "h:2"}, time.Now()))
		want(t, joined)
		if m, _ := w.shared.Find("2"); m.Disk != "directory-2" || two.self.Cluster != one.self.Cluster || two.voters != nil {
			t.Errorf("%+v; the node has %+v and the voters %v", m, two.self, two.voters)
		}
		other := w.empty("2")
		other.self.Disk = "another"
		if err := <-other.start(t, "1"); err == nil || !strings.Contains(err.Error(), "ursula ctl cluster replace 2=h:2") {
			t.Errorf("another directory: %v", err)
		}
	})
}

// Initial members that share a store agree on which of them begins with which groups, and a node
// that joins knows it before it has any.
func TestManyNodesBeginWithSomeOfTheGroupsEach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &network{running: map[string]*node{}}
		begin := func(id string, peers ...string) (*node, <-chan error) {
			n := w.empty(id)
			n.traits.Zone, n.traits.Store, n.traits.Replicas = "zone-"+id, "s3://a", 3
			return n, n.start(t, peers...)
		}
		var initialMembers []*node
		var done []<-chan error
		ids := []string{"1", "2", "3", "4"}
		for _, id := range ids {
			n, began := begin(id, ids...)
			initialMembers, done = append(initialMembers, n), append(done, began)
		}
		for i, began := range done {
			want(t, began)
			if p := initialMembers[i].Members.Placement(); !reflect.DeepEqual(p, placement.First(ids, 6, 3)) {
				t.Errorf("founder %d begins with %+v", i+1, p)
			}
		}
		one := initialMembers[0]
		first, err := membership.First(one.self.Cluster, 6, one.Members.InitialMembers(), time.Now())
		if err == nil {
			w.shared, err = first.Add(membership.Peer{ID: "5", Address: "h:5"}, time.Now())
		}
		if err = errors.Join(err, one.Members.Learn(w.shared)); err != nil {
			t.Fatal(err)
		}
		five, joined := begin("5", "1", "5")
		want(t, joined)
		if m, _ := five.Members.List().Find("5"); five.Members.Placement().Version != 1 || m.Traits != five.traits {
			t.Errorf("it knows the placement %+v, and of itself %+v", five.Members.Placement(), m)
		}
	})
}

// Initial members record a feature version only if all of them support it. A node that joins
// records the cluster's.
func TestNodesRecordTheFeatureVersionOfTheirCluster(t *testing.T) {
	for _, second := range []uint64{feature.Oldest, feature.Oldest + 1} {
		synctest.Test(t, func(t *testing.T) {
			w := &network{running: map[string]*node{}}
			one, two, three := w.empty("1"), w.empty("2"), w.empty("3")
			one.traits.FeatureVersion, two.traits.FeatureVersion = feature.Oldest+1, second
			three.traits = one.traits
			first, other := one.start(t, "1", "2"), two.start(t, "1", "2")
			want(t, first)
			want(t, other)
			list, err := membership.First(one.self.Cluster, 6, one.Members.InitialMembers(), time.Now())
			if err == nil {
				w.shared, err = list.Add(membership.Peer{ID: "3", Address: "h:3"}, time.Now())
			}
			if err := errors.Join(err, one.Members.Learn(w.shared)); err != nil {
				t.Fatal(err)
			}
			want(t, three.start(t, "1"))
			if one.recorded != second || three.recorded != second || list.FeatureVersion() != second {
				t.Errorf("with a member of version %d: recorded %d and %d, reached %d", second, one.recorded, three.recorded, list.FeatureVersion())
			}
		})
	}
}

func TestEmptyNodesFoundNoClusterOnAUsedStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, errUsed := &network{running: map[string]*node{}}, errors.New("the store is used")
		nodes := []*node{w.empty("1"), w.empty("2"), w.empty("3")}
		var all sync.WaitGroup
		for _, n := range nodes {
			n.checkStore = func(context.Context) error { return errUsed }
			done := n.start(t, "1", "2", "3")
			all.Go(func() {
				if err := <-done; !errors.Is(err, errUsed) || n.formed > 0 || len(n.files) > 0 {
					t.Errorf("node %s ends with %v, and has stored %v", n.id, err, n.files)
				}
				w.mu.Lock()
				defer w.mu.Unlock()
				delete(w.running, n.id)
			})
			time.Sleep(time.Second + time.Millisecond)
		}
		all.Wait()
	})
}

// The others found the cluster, and claim the store, while a node asks the store.
func TestAFounderAcceptsTheClaimOfTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &network{running: map[string]*node{}}
		slow := w.empty("3")
		slow.checkStore = func(context.Context) error {
			time.Sleep(time.Second)
			return errors.New("the store is used")
		}
		for _, done := range []<-chan error{w.empty("1").start(t, "1", "2", "3"), w.empty("2").start(t, "1", "2", "3"), slow.start(t, "1", "2", "3")} {
			want(t, done)
		}
	})
}
