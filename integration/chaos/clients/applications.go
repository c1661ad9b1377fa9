package clients

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"net/http"
	"strings"

	"ursula/integration/lib/wire"
)

const (
	kindMessageOffsets = "read of message offsets"
	kindYjs            = "read of a Yjs document"
	kindTrimmedYjs     = "read of a trimmed Yjs document"
	kindYjsFork        = "fork of a Yjs document"
)

// application is a script whose bucket is created with settings.
type application struct {
	script
	bucket string
}

// begin schedules the creation of the bucket, then start, and from then on step. The creation
// bypasses the script's availability check, because a healthy cluster rejects the settings while a
// member lacks their feature version.
func (a *application) begin(settings string, start, step, finish func()) {
	a.finish = func() {}
	a.plan = func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		reply, err := a.world.nodes[a.anyNode()-1].Do(ctx, http.MethodPut, a.bucket, []byte(settings), asJSON())
		if err == nil && (reply.OK() || reply.Status == http.StatusConflict) {
			a.plan, a.finish = func(context.Context) { step() }, finish
			start()
		}
	}
}

// agent appends State messages in a bucket with message_offsets. Readers must get the end of each
// message's append, in the stream and in its forks.
type agent struct {
	application
	ends  []string // end offset of each append
	sizes []int    // the messages of each append
	forks int
}

type event struct {
	Key     string `json:"key"`
	Headers struct {
		Operation string `json:"operation"`
		Offset    string `json:"offset,omitempty"`
	} `json:"headers"`
}

func newAgent(p baseClient) *agent {
	a := &agent{application: application{script{baseClient: p}, fmt.Sprintf("/agents-%d", p.id)}}
	a.begin(`{"message_offsets":true}`, func() {
		a.then(http.MethodPut, a.bucket+"/log", nil, a.expect("", http.StatusCreated, http.StatusOK), asJSON())
		a.append()
	}, a.choose, func() { a.read("/log", 0, len(a.ends)) })
	return a
}

func (a *agent) choose() {
	switch choice, appends := a.random.IntN(10), 1+a.random.IntN(len(a.ends)); {
	case choice < 4:
		a.append()
	case choice == 4 && a.forks < maxForks:
		a.forks++
		fork := fmt.Sprint("/fork-", a.forks)
		a.then(http.MethodPut, a.bucket+fork, nil, a.expect("", http.StatusCreated, http.StatusOK),
			append(wire.ForkOf(a.bucket+"/log", a.ends[appends-1], 0), asJSON())...)
		a.read(fork, 0, appends)
	default:
		a.read("/log", appends-1, len(a.ends))
	}
}

func (a *agent) append() {
	seq, events := len(a.ends), make([]event, 1+a.random.IntN(4))
	for i := range events {
		events[i].Key, events[i].Headers.Operation = a.key(seq, i), "insert"
	}
	a.then(http.MethodPost, a.bucket+"/log", encode(events), func(reply wire.Reply) error {
		a.ends, a.sizes = append(a.ends, reply.Next()), append(a.sizes, len(events))
		if !reply.OK() {
			return errAnswer
		}
		return nil
	}, append(wire.Producer("agent", 0, seq), asJSON())...)
}

// key returns the key of message i of append seq.
func (a *agent) key(seq, i int) string { return fmt.Sprint(a.bucket, "#", seq, "/", i) }

// read expects a range of appends.
func (a *agent) read(stream string, from, to int) {
	offset := "-1"
	if from > 0 {
		offset = a.ends[from-1]
	}
	a.thenRead(a.bucket+stream, offset, func(reply wire.Reply) error {
		var events []event
		if err := decode(reply, &events); err != nil {
			return err
		}
		var got, want []string
		for _, e := range events {
			got = append(got, e.Key+" at "+e.Headers.Offset)
		}
		for seq := from; seq < to; seq++ {
			for i := range a.sizes[seq] {
				want = append(want, a.key(seq, i)+" at "+a.ends[seq])
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			return fmt.Errorf("%w: the messages are %v, want %v", errAnswer, got, want)
		}
		a.world.notes.count(kindMessageOffsets)
		return nil
	})
}

// editor writes a document in a bucket with yjs as the official provider does: it closes its
// producer, and reuses its sequence numbers. It also publishes snapshots and trims. A reader must
// get every update, in responses of whole frames, wherever it starts. An update is its label, and a
// snapshot lists the labels of its updates.
type editor struct {
	application
	ends  []string // an offset after each update
	seq   int
	forks int // remaining
}

// editorsPrefix begins the names of the editors' buckets.
const editorsPrefix, editedDocument = "/editors-", "doc"

func newEditor(p baseClient, forks bool) *editor {
	e := &editor{application: application{script{baseClient: p}, fmt.Sprint(editorsPrefix, p.id)}}
	e.begin(`{"yjs":true}`, func() {
		e.then(http.MethodPut, e.path(""), nil, e.expect("", http.StatusCreated, http.StatusOK))
		if forks {
			e.forks = maxForks
			e.seed()
		} else {
			e.append()
		}
	}, e.choose, func() { e.read(e.path(""), "-1", map[string]bool{}) })
	return e
}

// path returns the document's path below the bucket's root, or that of one of its parts.
func (e *editor) path(part string) string {
	return "/v1/buckets" + e.bucket + "/stream/" + part + editedDocument
}

func (e *editor) choose() {
	switch choice, known := e.random.IntN(10), 1+e.random.IntN(len(e.ends)); {
	case choice < 4:
		e.append()
	case choice == 4:
		e.then(http.MethodPost, e.path(""), nil, e.expect("", http.StatusNoContent), append(e.producer(), wire.Closing())...)
		e.seq = 0
	case choice == 5:
		at := "?offset=" + e.ends[len(e.ends)-1]
		e.then(http.MethodPut, e.path("__ds/snapshot/")+at, []byte(strings.Join(labels(e.bucket, 0, len(e.ends)), " ")), e.expect("", http.StatusNoContent))
		e.then(http.MethodPut, e.path("__ds/retention/")+at, nil, e.expect("", http.StatusNoContent))
	case choice == 6 && e.forks > 0:
		e.fork()
	case choice < 8:
		e.read(e.path(""), "-1", map[string]bool{})
	default:
		e.read(e.path(""), e.ends[known-1], setOf(labels(e.bucket, 0, known)))
	}
}

// seed publishes the first update as initial content, which is only in the snapshots.
func (e *editor) seed() {
	e.then(http.MethodHead, e.path(""), nil, func(reply wire.Reply) error {
		e.ends = append(e.ends, reply.Next())
		e.then(http.MethodPut, e.path("__ds/snapshot/")+"?offset="+reply.Next(), []byte(label(e.bucket, 0)), e.expect("", http.StatusNoContent))
		e.append()
		return e.expect("", http.StatusOK)(reply)
	})
}

// fork expects all updates in a fork after the last one.
func (e *editor) fork() {
	e.forks--
	fork := e.path(fmt.Sprint("fork-", e.forks, "-"))
	e.then(http.MethodPut, fork, nil, e.expect(kindYjsFork, http.StatusCreated, http.StatusOK), wire.ForkOf(e.path(""), e.ends[len(e.ends)-1], 0)...)
	e.read(fork, "-1", map[string]bool{})
}

func (e *editor) producer() []wire.Field {
	e.seq++
	return append(wire.Producer(editedDocument+"-2718281828", 0, e.seq-1), wire.Type("application/octet-stream"))
}

func (e *editor) append() {
	update := label(e.bucket, len(e.ends)) + strings.Repeat(" ", e.random.IntN(300))
	e.then(http.MethodPost, e.path(""), append(binary.AppendUvarint(nil, uint64(len(update))), update...), func(reply wire.Reply) error {
		e.ends = append(e.ends, reply.Next())
		if !reply.OK() {
			return errAnswer
		}
		return nil
	}, e.producer()...)
}

// read adds the updates after offset to the set has, which must then contain every update.
func (e *editor) read(document, offset string, has map[string]bool) {
	e.then(http.MethodGet, fmt.Sprint(document, "?max_bytes=", 200+e.random.IntN(4000), "&offset=", offset), nil, func(reply wire.Reply) error {
		if !reply.OK() || reply.Closed() {
			return errAnswer
		}
		for rest := reply.Body; len(rest) > 0; {
			size, n := binary.Uvarint(rest)
			if n <= 0 || size > uint64(len(rest)-n) {
				return fmt.Errorf("%w: the response ends inside a frame", errAnswer)
			}
			maps.Copy(has, setOf(strings.Fields(string(rest[n:][:size]))))
			rest = rest[n:][size:]
		}
		if reply.Header.Get("Stream-Snapshot-Offset") != "" {
			e.world.notes.count(kindTrimmedYjs)
		}
		switch {
		case !reply.UpToDate():
			e.read(document, reply.Next(), has)
		case !maps.Equal(has, setOf(labels(e.bucket, 0, len(e.ends)))):
			return fmt.Errorf("%w: the reader has %d of %d updates", errAnswer, len(has), len(e.ends))
		default:
			e.world.notes.count(kindYjs)
		}
		return nil
	})
}

func setOf(members []string) map[string]bool {
	set := map[string]bool{}
	for _, member := range members {
		set[member] = true
	}
	return set
}
