// Package rpc is the registry of everything that one process of a cluster can ask of another: the
// methods of calls and the services of streams, each with who may use it. It also declares the
// interfaces through which calls are sent and answered, and JSON, which encodes both ends of a
// call.
//
// The package knows neither what the payloads mean nor how they travel. Package infra/rpc/transport
// carries them, and docs/internals/formats describes them; a test compares those pages with the
// tables here.
//
// To add a call, declare a Method with an unused number, list it in methods, and document it.
// Numbers are never reused or changed, because a cluster runs two releases during an upgrade. The
// numbers 10 to 12 are reserved.
package rpc

import (
	"fmt"
	"maps"
	"slices"
)

// Method identifies a call. Its value is part of the wire format.
type Method uint8

// Calls about the cluster. Their payloads are JSON, except for Acknowledged's request and Sync.
const (
	Hello        Method = 1  // exchange what two processes know of the cluster
	Join         Method = 2  // record the caller's data directory in the member list
	Report       Method = 3  // describe the callee's replicas
	Transfer     Method = 4  // transfer the leadership of a group
	TakeOver     Method = 5  // reconcile a subscription that the caller has changed
	Acknowledged Method = 6  // return the log entries that a data directory has acknowledged
	Backups      Method = 7  // reload the named backups
	Statuses     Method = 8  // confirm the groups that the callee leads, for the store's heartbeat
	Metadata     Method = 9  // wait for the next version of a value that the cluster shares
	Count        Method = 13 // exchange the usage of buckets
	Buckets      Method = 14 // run an operation on buckets
	Status       Method = 15 // describe the cluster
	Scrub        Method = 40 // start a step of a scrub, or report its progress
	// Sync updates what the caller follows in the change feed, and returns its changes.
	Sync    Method = 41
	Vitals  Method = 42 // describe the callee's disk, and how fast the caller answers
	History Method = 43 // return the callee's recent append rate and latency
	Suspect Method = 44 // report whether the callee's replica of a group may have lost entries
)

// Calls about a group's data. Package core/replication/forward encodes them.
const (
	Propose   Method = 16 // apply a command as the leader
	ReadIndex Method = 17 // confirm terms, and return the leader's position
	Advance   Method = 19 // announce the caller's commit index; no answer
	Drive     Method = 20 // complete a pending fork
	Hear      Method = 21 // report whether the leaders of these groups were heard recently
	Plan      Method = 22 // describe a stream and where its bytes are
	List      Method = 23 // list the streams or metadata entries of a group
	Leader    Method = 24 // name the leader of a group
	Release   Method = 25 // allow the caller to drop its replica
	Agree     Method = 26 // agree to vote in a group
	// ProposeAll applies several commands in order as the leader, if that needs no waiting.
	ProposeAll Method = 27
	Prepared   Method = 29 // report whether the callee is prepared for the planned split of a group
)

// Service identifies what a stream between two processes carries. Its value is part of the wire
// format.
type Service string

// The services.
const (
	ServiceSnapshot Service = "raft/snapshot" // a Raft snapshot
	ServiceState    Service = "raft/state"    // a group's state, to repair an index
	ServiceObjects  Service = "objects"       // cold objects, over HTTP
	ServiceReads    Service = "reads"         // cold objects, over HTTP, read-only
	ServiceTails    Service = "tails"         // a NATS route
	ServiceEvents   Service = "events"        // a NATS client connection
	ServiceControl  Service = "control"       // requests about subscriptions, over HTTP
	ServiceRepairs  Service = "repairs"       // the steps of a repair, over HTTP
)

// Compressed reports whether calls of a method, and their answers, are compressed together with
// others. These methods are on the append path. One whose answers may contain keys or credentials
// must not be listed.
func (m Method) Compressed() bool {
	return m == Propose || m == ProposeAll || m == ReadIndex || m == Advance || m == Plan
}

// ForClients reports whether a method carries the requests of clients, so that its calls grow with
// the load. The others are the cluster's own calls, which never wait behind these.
func (m Method) ForClients() bool {
	return m == Propose || m == ProposeAll || m == Drive || m == Plan || m == List || m == Buckets || m == TakeOver
}

// Compressed reports whether a service's streams are compressed. It is part of the wire format.
func (s Service) Compressed() bool { return s == ServiceTails || s == ServiceEvents }

// Callers is a set of the kinds of processes that use a method or a service.
type Callers uint8

const (
	// Nodes are the members of the cluster.
	Nodes Callers = 1 << iota
	// Edges are refused whatever is not listed for them.
	Edges
	// Newcomers are nodes that belong to no cluster yet. They cannot open streams. The transport
	// does not restrict their calls, because a node keeps its connection when it becomes a member.
	Newcomers
)

// Entry describes a method or a service.
type Entry struct {
	Name    string
	Callers Callers
}

// methods lists all calls. A number that is used twice does not compile.
func methods() map[Method]Entry {
	return map[Method]Entry{
		Hello:        {"hello", Nodes | Edges | Newcomers},
		Join:         {"join", Newcomers},
		Report:       {"report", Nodes},
		Transfer:     {"transfer", Nodes},
		TakeOver:     {"take over", Nodes},
		Acknowledged: {"acknowledged", Nodes},
		Backups:      {"backups", Nodes},
		Statuses:     {"statuses", Nodes},
		Metadata:     {"metadata", Nodes | Edges},
		Count:        {"count", Nodes},
		Buckets:      {"buckets", Edges},
		Status:       {"status", Edges},
		Propose:      {"propose", Nodes | Edges},
		ReadIndex:    {"read index", Nodes},
		Advance:      {"advance", Nodes},
		Drive:        {"drive", Nodes | Edges},
		Hear:         {"hear", Nodes},
		Plan:         {"plan", Nodes | Edges},
		List:         {"list", Nodes},
		Leader:       {"leader", Nodes | Edges},
		Release:      {"release", Nodes},
		Agree:        {"agree", Nodes},
		ProposeAll:   {"propose all", Nodes | Edges},
		Prepared:     {"prepared", Nodes},
		Scrub:        {"scrub", Nodes},
		Sync:         {"sync", Nodes | Edges},
		Vitals:       {"vitals", Nodes},
		History:      {"history", Nodes | Edges},
		Suspect:      {"suspect", Nodes},
	}
}

// services lists all services. A name that is used twice does not compile.
func services() map[Service]Entry {
	return map[Service]Entry{
		ServiceSnapshot: {Callers: Nodes},
		ServiceState:    {Callers: Nodes},
		ServiceObjects:  {Callers: Nodes},
		ServiceReads:    {Callers: Edges},
		ServiceTails:    {Callers: Nodes},
		ServiceEvents:   {Callers: Edges},
		ServiceControl:  {Callers: Nodes | Edges},
		ServiceRepairs:  {Callers: Nodes},
	}
}

// Methods returns the methods that are meant for any of the callers, in ascending order.
func Methods(of Callers) []Method { return slices.Sorted(maps.Keys(only(methods(), of))) }

// Services returns the services that are meant for any of the callers, in ascending order.
func Services(of Callers) []Service { return slices.Sorted(maps.Keys(only(services(), of))) }

func only[K comparable](table map[K]Entry, of Callers) map[K]Entry {
	maps.DeleteFunc(table, func(_ K, e Entry) bool { return e.Callers&of == 0 })
	return table
}

// Unanswered returns the error for a call of a method without a handler. The parts of a server
// register their handlers once they are open, so for a known method that is ErrStarting.
func Unanswered(number uint32) error {
	if _, known := methods()[Method(number)]; known && number == uint32(Method(number)) {
		return ErrStarting
	}
	return fmt.Errorf("no method %d", number)
}
