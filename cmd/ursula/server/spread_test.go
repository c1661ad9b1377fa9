package server

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// awaitGoal waits until the status of a node shows it.
func awaitGoal(t *testing.T, n running, goal admin.Goal) {
	t.Helper()
	await(t, func() (bool, string) { return goal(admin.Status{Status: n.asMember().Reconciler().Status()}) })
}

// awaitReplicas waits until the nodes have so many replicas together. A node drops a replica after
// the status has shown that the group does without it.
func awaitReplicas(t *testing.T, nodes []running, want int) {
	t.Helper()
	await(t, func() (bool, string) {
		total := 0
		for _, n := range nodes {
			total += len(n.node.Host().Replicas())
		}
		return total == want, fmt.Sprintf("%d replicas, want %d", total, want)
	})
}

// await fails before the time limit of the package does, which would not tell what is missing.
func await(t *testing.T, reached func() (done bool, progress string)) {
	t.Helper()
	timeout := time.After(5 * time.Minute)
	for look := time.Tick(50 * time.Millisecond); ; {
		done, progress := reached()
		if done {
			return
		}
		select {
		case <-timeout:
			t.Fatal(progress)
		case <-look:
		}
	}
}

// streamsEverywhere writes through each node and reads through all others.
func streamsEverywhere(t *testing.T, when string, nodes []running) {
	t.Helper()
	for i, writer := range nodes {
		name, want := fmt.Sprint(when, i), []byte("said by one node")
		if reply, err := clientOf(writer).Create(t.Context(), name, want, wire.Type("text/plain")); err != nil || !reply.OK() {
			t.Fatalf("%s: create through node %d: %v, %v", when, i+1, reply, err)
		}
		for j, reader := range nodes {
			if reply, err := clientOf(reader).ReadAll(t.Context(), name); err != nil || !bytes.Equal(reply.Body, want) {
				t.Errorf("%s: node %d reads %q of node %d, %v", when, j+1, reply.Body, i+1, err)
			}
		}
	}
}

// divided is the goal of so many groups with streams, where they are to be, and one with the member
// list.
func divided(groups int) admin.Goal {
	return func(s admin.Status) (bool, string) {
		with := 0
		for _, g := range s.Groups {
			if g.Slots > 0 {
				with++
			}
		}
		if with != groups || len(s.Groups) != groups+1 || s.Groups[0].Slots > 0 {
			return false, fmt.Sprintf("%d of %d groups have streams", with, len(s.Groups))
		}
		for _, g := range s.Groups {
			if s.Moving(g) {
				return false, fmt.Sprintf("group %d moves", g.ID)
			}
		}
		return admin.Healthy(s)
	}
}

// join has a new node join the cluster of another one.
func join(t *testing.T, id string, k config.Config, of running) running {
	t.Helper()
	return run(t, add(t, id, k, of))[0]
}

// add adds a node to the member list of another one, and returns the configuration with which it
// joins.
func add(t *testing.T, id string, k config.Config, of running) config.Config {
	t.Helper()
	k.Cluster.NodeID, k.Cluster.Listen = id, harness.Address(t, "127.0.0.1")
	k.Cluster.Peers = config.Peers(strings.Join([]string{
		id + "=" + k.Cluster.Listen, of.config.Cluster.NodeID + "=" + of.config.Cluster.Listen,
	}, ","))
	err := of.asMember().Admin(of.node).Update(t.Context(), func(l membership.List) (membership.List, error) {
		return l.Add(membership.Peer{ID: id, Address: k.Cluster.Listen}, time.Now())
	})
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// Two clusters share an S3 server. They wait for most of the time, each for its own reconcilers.
func TestGroupsSpreadOverNodes(t *testing.T) {
	t.Parallel()
	store := inS3(t)
	for name, test := range map[string]func(*testing.T, coldstore.Description){"growth": growAndSplit, "members": groupsOnSome} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			own := store
			own.URL += "/" + name
			test(t, own)
		})
	}
}

// Three nodes with eight groups become four with 16, and one for the member list, while clients
// write through all nodes. Every node has everything in the end, once and in order.
func growAndSplit(t *testing.T, store coldstore.Description) {
	t.Helper()
	one := func() config.Config {
		k := plain(t)
		k.Groups, k.Cold.Store = 8, store
		return k
	}
	nodes := run(t, initialMembers(t, 3, one)...)
	awaitGoal(t, nodes[0], admin.Healthy)
	var wrote [20]strings.Builder
	var writing sync.WaitGroup
	stop := make(chan struct{})
	for i := range wrote {
		name, client := fmt.Sprint("s", i), clientOf(nodes[i%3])
		if reply, err := client.Create(t.Context(), name, nil, wire.Type("text/plain")); err != nil || !reply.OK() {
			t.Fatalf("create %s: %v, %v", name, reply, err)
		}
		writing.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-stop:
					return
				case <-time.After(50 * time.Millisecond):
				}
				word := fmt.Sprint(n, " ")
				if reply, err := client.Append(t.Context(), name, []byte(word), wire.Type("text/plain")); err != nil || !reply.OK() {
					t.Errorf("append to %s: %v, %v", name, reply, err)
					return
				}
				wrote[i].WriteString(word)
			}
		})
	}
	nodes = append(nodes, join(t, "4", one(), nodes[1]))
	awaitGoal(t, nodes[3], divided(2*8))
	close(stop)
	writing.Wait()
	for i := range wrote {
		for j, n := range nodes {
			if reply, err := clientOf(n).ReadAll(t.Context(), fmt.Sprint("s", i)); err != nil || string(reply.Body) != wrote[i].String() {
				t.Errorf("node %d has %d bytes of stream %d, not %d: %v", j+1, len(reply.Body), i, wrote[i].Len(), err)
			}
		}
	}
	streamsEverywhere(t, "grown", nodes)
}

// Seven nodes have three replicas of each group, and five of the one with the member list, which
// comes of a split. All of them serve everything, also while one leaves and another comes, which a
// node without the list arranges.
func groupsOnSome(t *testing.T, store coldstore.Description) {
	t.Helper()
	testtier.Large(t)
	one := func() config.Config {
		k := plain(t)
		k.Groups, k.Cold.Store = 4*7, store
		return k
	}
	configs := initialMembers(t, 7, one)
	nodes := run(t, configs...)
	awaitGoal(t, nodes[0], divided(4*7))
	awaitReplicas(t, nodes, 4*7*3+5)
	for i, n := range nodes {
		if n.adminSecret() == "" {
			t.Errorf("node %d knows no admin secret", i+1)
		}
	}
	streamsEverywhere(t, "founded", nodes)

	without := slices.IndexFunc(nodes, func(n running) bool { return n.node.Host().Replica(0) == nil })
	if without < 0 {
		t.Fatal("every node has group 0")
	}
	port := nodes[without].asMember().Admin(nodes[without].node)
	change := func(change func(membership.List) (membership.List, error)) {
		t.Helper()
		if err := port.Update(t.Context(), change); err != nil {
			t.Fatal(err)
		}
	}
	change(func(l membership.List) (membership.List, error) { return l.Remove("1", time.Now()) })
	awaitGoal(t, nodes[without], admin.Left("1", port.List().Version))
	nodes[0].end()
	rest := nodes[1:]
	streamsEverywhere(t, "left", rest)

	rest = append(rest, join(t, "8", one(), nodes[without]))
	awaitGoal(t, nodes[without], func(s admin.Status) (bool, string) {
		if m, _ := s.Member("8"); m.Votes == 0 {
			return false, "the new node has no share"
		}
		return admin.Healthy(s)
	})
	if n := len(rest[6].node.Host().Replicas()); n > 20 {
		t.Errorf("the new node has %d of 29 groups", n)
	}
	streamsEverywhere(t, "joined", rest)
}
