package client

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"ursula/integration/cluster"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// TestMessageOffsetsMatchTheReferenceServer runs the same steps on the reference server and on a
// bucket with message_offsets, and compares what a client can observe.
func TestMessageOffsetsMatchTheReferenceServer(t *testing.T) {
	harness.Parallel(t)
	c := cluster.Start(t, cluster.Config{Edges: 1})
	peer := reference(t)
	for via, url := range map[string]string{"node": c.Node(1).URL(), "edge": c.Edges()[0].URL()} {
		bucket := "/" + via
		if reply, err := wire.NewPatient(url).Create(t.Context(), bucket, []byte(`{"message_offsets":true}`), wire.Type(asJSON)); err != nil || !reply.OK() {
			t.Fatalf("create %s: %v, %v", bucket, reply, err)
		}
		for name, steps := range map[string]func(*observer){
			"appends": stateAppends, "messages": stateMessages, "live": stateLiveReads, "forks": stateForks,
		} {
			t.Run(via+"/"+name, func(t *testing.T) {
				root := "/v1/buckets" + bucket + "/stream/" + name + "/of/state/"
				want, got := &observer{site: site{t, peer}, root: root}, &observer{site: site{t, url}, root: root}
				steps(want)
				steps(got)
				if !strings.Contains(strings.Join(want.seen, ""), `"offset":"after `) {
					t.Fatalf("the reference server added no offsets: %q", want.seen)
				}
				if !slices.Equal(got.seen, want.seen) {
					t.Errorf("only on Ursula:\n%s\nonly on the reference server:\n%s", without(got.seen, want.seen), without(want.seen, got.seen))
				}
			})
		}
	}
}

func without(lines, others []string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return slices.Contains(others, line) }), "\n")
}

// inserts returns an append with one change for each key.
func inserts(keys ...string) string {
	changes := make([]string, len(keys))
	for i, key := range keys {
		changes[i] = fmt.Sprintf(`{"type":"row","key":%q,"value":{"n":%d},"headers":{"operation":"insert"}}`, key, i)
	}
	return "[" + strings.Join(changes, ",") + "]"
}

func stateAppends(o *observer) {
	o.create("s", inserts("a", "b"))
	o.append("s", inserts("c"))
	o.append("s", inserts("d", "e", "f"))
	o.append("s", `{"type":"row","key":"a","headers":{"operation":"delete"}}`)
	o.append("s", "[\n"+`{ "headers" : { "operation" : "upsert" } , "key" : "g" } , 7`+"\n]")
	o.append("s", inserts("h", "i"), wire.Closing())
	o.inspect("s")
}

func stateMessages(o *observer) {
	o.create("s", "")
	messages := []string{
		// Control messages, and operations that the State protocol does not know.
		`{"headers":{"control":"snapshot-start"}}`,
		`{"headers":{"control":"reset","operation":7}}`,
		`{"headers":{"operation":""}}`,
		`{"headers":{"operation":"merge","txid":"t"},"value":{"headers":{"operation":"insert","offset":"inner"}}}`,
		`{"he\u0061ders":{"oper\u0061tion":"insert"},"value":"} \" \\ {"}`,
		// A client's own offset.
		`{"headers":{"offset":"mine","operation":"update"}}`,
		`{"headers":{"control":"snapshot-end","offset":{"a":["}"]}},"offset":"outer"}`,
		`{"headers":{"control":"reset","offset":null}}`,
		// Of repeated members, the last counts.
		`{"headers":{"operation":"insert","offset":"first","offset":"second"}}`,
		`{"headers":{"a":1},"headers":{"operation":"insert"}}`,
		`{"headers":{"operation":"insert"},"headers":{"a":1}}`,
		// Not State messages.
		`{"headers":{"offset":"mine"}}`,
		`{"headers":{"operation":1,"control":null}}`,
		`{"headers":{}}`,
		`{"headers":null}`,
		`{"headers":"operation"}`,
		`{"headers":[{"operation":"insert"}]}`,
		`{"Headers":{"operation":"insert"},"operation":"insert"}`,
		`{"value":{"headers":{"operation":"insert"}}}`,
		`[{"headers":{"operation":"insert"}}]`,
		`"{\"headers\":{\"operation\":\"insert\"}}"`,
		`null`,
	}
	for _, message := range messages {
		o.append("s", "["+message+"]")
	}
	o.append("s", "["+strings.Join(messages, ",")+"]")
	o.inspect("s")
}

func stateLiveReads(o *observer) {
	tail := o.create("s", inserts("a"))
	events := o.follow("s", tail)
	defer events.Close()
	o.receive(events, tail)
	for _, body := range []string{inserts("b"), inserts("c", "d", "e"), `[1,{"headers":{"control":"reset","offset":"mine"}},2]`} {
		polled := make(chan wire.Reply, 1)
		go func(from string) {
			// An empty body fails in decode.
			reply, _ := wire.New(o.url).Poll(o.t.Context(), o.root+"s", from)
			polled <- reply
		}(tail)
		tail = o.append("s", body)
		o.note("s", "a waiting long-poll", o.decode((<-polled).Body))
		o.note("s", "a waiting SSE reader", o.receive(events, tail))
	}
}

func stateForks(o *observer) {
	first := o.create("s", inserts("a", "b"))
	second := o.append("s", inserts("c", "d", "e", "f"))
	o.append("s", inserts("g"))

	o.fork("whole", "s", second, 0)
	o.fork("cut", "s", first, 3)
	o.fork("cut-at-end", "s", first, 4)
	// Electric's agents send this offset for the start.
	o.fork("cut-first", "s", "0000000000000000_0000000000000000", 1)
	o.inspect("cut")
	for _, name := range []string{"whole", "cut", "cut-at-end", "cut-first"} {
		o.append(name, inserts("x", "y"))
		o.inspect(name)
	}

	inCut := o.offsets("cut")
	o.fork("cut-of-cut", "cut", first, 2)
	o.fork("end-of-cut", "cut", inCut[2], 0)
	o.fork("behind-cut", "cut", inCut[2], 1)
	o.fork("before-cut", "cut", first, 0)
	for _, name := range []string{"cut-of-cut", "end-of-cut", "behind-cut", "before-cut"} {
		o.append(name, inserts("z"))
		o.inspect(name)
	}
	o.inspect("s")

	// A fork inherits the offsets of whole appends. Agents keep those of the source, and use them
	// in the fork.
	for fork, inherited := range map[string]int{"whole": 6, "cut": 2, "behind-cut": 2} {
		if got, want := o.offsets(fork)[:inherited], o.offsets("s")[:inherited]; !slices.Equal(got, want) {
			o.t.Errorf("%s: %s has the offsets %q, and its source %q", o.url, fork, got, want)
		}
	}
}

// observer uses JSON streams below a root, and records what it sees in terms that do not depend on
// the server. Offsets are opaque, so it names one by the number of messages that a read from it
// skips.
type observer struct {
	site
	root  string
	seen  []string
	forks int
}

func (o *observer) create(name, body string) (tail string) {
	return o.do("PUT", o.root+name, asJSON, body).Next()
}

func (o *observer) append(name, body string, fields ...wire.Field) (tail string) {
	tail = o.do("POST", o.root+name, asJSON, body, fields...).Next()
	offsets := o.offsets(name)
	o.seen = append(o.seen, fmt.Sprintf("%s: an append returns the offset of message %d of %d", name, slices.Index(offsets, tail), len(offsets)))
	return tail
}

func (o *observer) fork(name, source, offset string, sub int) {
	o.do("PUT", o.root+name, asJSON, "", wire.ForkOf(o.root+source, offset, sub)...)
}

// inspect records a stream, and what each way to read it or fork it gives at each of its offsets.
func (o *observer) inspect(name string) {
	tail, offsets := o.do("HEAD", o.root+name, "", "").Next(), o.offsets(name)
	for i, from := range slices.Concat([]string{"-1"}, offsets) {
		if from == "" || slices.Index(offsets, from) < i-1 {
			continue
		}
		at := fmt.Sprint(" at message ", i)
		o.note(name, "a read"+at, o.messages(name, from))
		if from != tail {
			o.note(name, "a long-poll"+at, o.decode(o.do("GET", o.root+name+"?live=long-poll&offset="+from, "", "").Body))
			events := o.follow(name, from)
			o.note(name, "SSE"+at, o.receive(events, tail))
			events.Close()
		}
		if from != "-1" {
			o.forks++
			fork := fmt.Sprint("fork-", o.forks)
			o.fork(fork, name, from, 0)
			o.note(fork, "a fork of "+name+at, o.messages(fork, "-1"))
		}
	}
}

// note records messages of a stream. It replaces each offset by its meaning and by the first
// message that shares it. A value that does not have the form of the server's offsets is a client's
// own, and stays.
func (o *observer) note(name, what string, messages []any) {
	offsets, meanings := o.offsets(name), map[string]string{}
	for i, message := range messages {
		if headers, offset := offsetOf(message); offset != "" {
			if meanings[offset] == "" {
				meanings[offset] = fmt.Sprintf("after %d, as of %d", len(offsets)-len(o.messages(name, offset)), slices.Index(offsets, offset))
			}
			headers["offset"] = meanings[offset]
		}
		text, _ := json.Marshal(message) // it was decoded
		o.seen = append(o.seen, fmt.Sprintf("%s: %s: %d: %s", name, what, i, text))
	}
}

// offsets returns the server's offset in each message of a stream, or "" if it has none.
func (o *observer) offsets(name string) (offsets []string) {
	for _, message := range o.messages(name, "-1") {
		_, offset := offsetOf(message)
		offsets = append(offsets, offset)
	}
	return offsets
}

func offsetOf(message any) (headers map[string]any, offset string) {
	object, _ := message.(map[string]any)
	headers, _ = object["headers"].(map[string]any)
	if offset, _ = headers["offset"].(string); !strings.Contains(offset, "_") {
		return nil, ""
	}
	return headers, offset
}

func (o *observer) messages(name, from string) []any {
	return o.decode(o.do("GET", o.root+name+"?offset="+from, "", "").Body)
}

func (o *observer) follow(name, from string) *wire.Tail {
	events, err := wire.New(o.url).Follow(o.t.Context(), o.root+name, from)
	if err != nil {
		o.t.Fatalf("%s: follow %s from %s: %v", o.url, name, from, err)
	}
	return events
}

// receive returns the messages of an SSE response up to an offset.
func (o *observer) receive(events *wire.Tail, until string) (messages []any) {
	for {
		batch, err := events.Next()
		if err != nil {
			o.t.Fatalf("%s: SSE ended before %s: %v", o.url, until, err)
		}
		if len(batch.Data) > 0 {
			messages = append(messages, o.decode(batch.Data)...)
		}
		if batch.Next == until {
			return messages
		}
	}
}

// decode returns the elements of one or more JSON arrays.
func (o *observer) decode(arrays []byte) (messages []any) {
	for in := json.NewDecoder(bytes.NewReader(arrays)); ; {
		var array []any
		if err := in.Decode(&array); err != nil {
			o.t.Fatalf("%s: %v in %q", o.url, err, arrays)
		}
		if messages = append(messages, array...); !in.More() {
			return messages
		}
	}
}
