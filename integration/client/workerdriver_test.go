package client

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// workerDriver is a process that runs the workers of one client, with a line of JSON for each
// command and event. Its handlers return when they are cancelled. Methods may be called
// concurrently.
type workerDriver struct {
	mu       sync.Mutex
	commands io.Writer
	events   []workerEvent
}

// workerCommand is "start" or "stop" for a worker, or "return" or "throw" for a call.
type workerCommand struct {
	Do      string         `json:"do"`
	Worker  string         `json:"worker"`
	Server  string         `json:"server"`
	Bucket  string         `json:"bucket"`
	Options map[string]any `json:"options"`
	Call    int            `json:"call"`
}

// workerEvent is "call", "cancelled", "stopping", "ended", or "report": an error that the
// application gets through its hook or log. A report names no worker.
type workerEvent struct {
	Event, Worker, Stream, Text string
	Message                     any
	Call, Attempt, Skipped      int
}

func startWorkerDriver(t *testing.T, cmd *exec.Cmd) *workerDriver {
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	d := &workerDriver{commands: in}
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := json.NewDecoder(out); ; {
			var event workerEvent
			if lines.Decode(&event) != nil {
				return
			}
			d.mu.Lock()
			d.events = append(d.events, event)
			d.mu.Unlock()
		}
	})
	t.Cleanup(func() {
		in.Close()
		reading.Wait()
		_ = cmd.Wait() // the end of the test's context may have killed it
	})
	return d
}

func (d *workerDriver) send(command workerCommand) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return json.NewEncoder(d.commands).Encode(command)
}

// seen returns the events of a kind that concern a bucket.
func (d *workerDriver) seen(kind, bucket string) (events []workerEvent) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, e := range d.events {
		if e.Event == kind && strings.Contains(e.Worker+e.Text, bucket) {
			events = append(events, e)
		}
	}
	return events
}

// workerLink is the network between the workers of a case and the server. It fails requests by
// their kind; see testdata/workers.json.
type workerLink struct {
	url   string
	proxy *httputil.ReverseProxy

	mu       sync.Mutex
	faults   map[string][]string
	answered map[string]int // by kind
	lease    heldLease      // of the last ack
}

// heldLease is what a request about a lease needs.
type heldLease struct {
	WakeID     string `json:"wake_id"`
	Generation uint64 `json:"generation"`
	Token      string `json:"token,omitempty"`
}

func newWorkerLink(t *testing.T, server string) *workerLink {
	target, err := url.Parse(server)
	if err != nil {
		t.Fatal(err)
	}
	l := &workerLink{proxy: httputil.NewSingleHostReverseProxy(target), faults: map[string][]string{}, answered: map[string]int{}}
	l.proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	front := httptest.NewServer(l)
	t.Cleanup(func() {
		front.Listener.Close()
		front.CloseClientConnections()
		front.Close()
	})
	l.url = front.URL
	return l
}

// kindOf returns the kind of a request, and the lease of an ack.
func kindOf(r *http.Request) (kind string, lease heldLease) {
	switch last := path.Base(r.URL.Path); {
	case r.URL.Query().Has("max_bytes"):
		return "read", lease
	case r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/subscriptions/"):
		return "subscribe", lease
	case last != "ack":
		return last, lease
	}
	body, _ := io.ReadAll(r.Body) // the server refuses a part of one
	r.Body = io.NopCloser(strings.NewReader(string(body)))
	var ack struct {
		heldLease
		Acks, Attempts []any
		List, Done     bool
	}
	_ = json.Unmarshal(body, &ack)
	ack.Token = strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	switch {
	case len(ack.Acks) > 0:
		return "ack", ack.heldLease
	case len(ack.Attempts) > 0 || ack.List || ack.Done:
		return "poll", ack.heldLease
	}
	return "renewal", ack.heldLease
}

func (l *workerLink) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	kind, lease := kindOf(r)
	var fault string
	l.mu.Lock()
	if faults := l.faults[kind]; len(faults) > 0 {
		fault, l.faults[kind] = faults[0], faults[1:]
	}
	if lease.Token != "" {
		l.lease = lease
	}
	l.mu.Unlock()
	text, code, _ := strings.Cut(fault, " ")
	switch status, _ := strconv.Atoi(text); {
	case fault == "":
		l.proxy.ServeHTTP(w, r)
		l.mu.Lock()
		defer l.mu.Unlock()
		l.answered[kind]++
	case fault == "lose":
		l.proxy.ServeHTTP(httptest.NewRecorder(), r)
		fallthrough
	case fault == "reset":
		panic(http.ErrAbortHandler)
	case code == "":
		w.Header().Set("Content-Type", "text/html")
		w.WriteHeader(status)
		_, _ = io.WriteString(w, "<h1>A proxy</h1>")
	default:
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(map[string]any{"type": "urn:ursula:problem:" + code, "code": code, "status": status})
	}
}

func (l *workerLink) fail(kind string, faults []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults[kind] = slices.Concat(l.faults[kind], faults)
}

// state returns how many requests of a kind were answered and have yet to fail, and the last lease.
func (l *workerLink) state(kind string) (answered, faults int, lease heldLease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.answered[kind], len(l.faults[kind]), l.lease
}
