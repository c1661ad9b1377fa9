package contract

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"ursula/integration/lib/flaky"
)

// table is scenarios.json.
type table struct {
	About     []string
	Answers   []answer
	Scenarios []scenario
}

// answer is a response that is not a success.
type answer struct {
	Status    int
	Code      string // empty for the page of a proxy
	Retryable bool
	// RetriedBy lists the calls that retry a non-retryable answer for a while, as "client/call".
	RetriedBy []string
}

// scenario is one case for some calls.
type scenario struct {
	Name  string
	Rule  int      // number of the rule in the table's "about"
	Calls []string // each runs in all clients that have it
	// Messages and MessageBytes describe the data that the call reads or writes. The defaults are 3
	// and 20.
	Messages, MessageBytes int
	// Faults names what happens to the call's first requests, or with Repeat to all of them in
	// turn. Auxiliary requests, such as the HEAD before an append, pass.
	Faults []string
	Repeat bool
	// Exists says whether the stream exists before the call. By default it does, unless the call
	// creates it.
	Exists *bool
	// StrictRelay refuses every PUT that has a producer. Faults and
	// Requests do not count those.
	StrictRelay bool
	Link        flaky.Link
	Server      string // how the client reaches the proxy: see serverURL
	Options     options
	// Environment is added to the client's. $DEAD is an address that refuses connections.
	Environment []string
	Want        want
	// Except has the clients that are left out, each with the reason.
	Except map[string]string
}

// options are the client's. Zero values leave its defaults.
type options struct {
	GiveUp         bool   `json:"giveUp,omitempty"` // stop retrying after at most two attempts
	TimeoutMs      int    `json:"timeoutMs,omitempty"`
	MaxBytes       int    `json:"maxBytes,omitempty"` // size of a batch
	HTTP2          bool   `json:"http2,omitempty"`    // for clients in which it is opt-in
	MaxConnections int    `json:"maxConnections,omitempty"`
	Readers        int    `json:"readers,omitempty"` // idle live reads beside the appends
	ContentType    string `json:"contentType,omitempty"`
	TTLSeconds     *int   `json:"ttlSeconds,omitempty"`
}

// want is the expected end of a call. By default the call succeeds, and its data is read or stored
// exactly once and in order.
type want struct {
	Fails          bool
	Status         int    // of the error
	Code           string // of the error, if the client shows it
	UnknownOutcome bool   // the error says that the write may have been stored
	Error          string // regular expression for the error's text
	Warning        string // regular expression for a warning
	Waits          bool   // the call need not end; the test ends at the warning
	Stream         string // prefix of the name at which the data is stored
	Expired        bool   // the created stream may be gone at once
	Requests       *int   // exact number, without auxiliary requests
	Batches        int    // exact number of batches with messages
	MaxBatchBytes  int
	// MaxWriteConnections limits the connections on which the appends arrive.
	MaxWriteConnections int
}

func readTable(t *testing.T) table {
	text, err := os.ReadFile("scenarios.json")
	if err != nil {
		t.Fatal(err)
	}
	var parsed table
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&parsed); err != nil {
		t.Fatalf("scenarios.json: %v", err)
	}
	return parsed
}

// scenario returns the case in which a call gets this answer.
func (a answer) scenario(client, call string) scenario {
	s := scenario{Name: strings.TrimSpace(fmt.Sprint(a.Status, " ", a.Code)), Messages: 1}
	s.Faults = []string{s.Name}
	if a.Retryable || slices.Contains(a.RetriedBy, client+"/"+call) {
		s.Want = want{Warning: strconv.Itoa(a.Status)}
		return s
	}
	s.Repeat, s.Want = true, want{Fails: true, Status: a.Status, Code: a.Code}
	if call != "read" { // a reader may ask again in a plainer form, for the sake of relays
		s.Want.Requests = new(1)
	}
	return s
}

// parseFault returns the fault of a name, or of a status with an optional code.
func parseFault(t *testing.T, name string) flaky.Fault {
	named := map[string]flaky.Fault{
		"pass":          flaky.Pass,
		"reset":         flaky.Reset,
		"lose-response": flaky.LoseResponse,
		"cut-response":  flaky.CutResponse,
		"silence":       flaky.Silence,
		"garbage":       flaky.Garbage,
		"goaway":        flaky.GoAway,
	}
	if fault, ok := named[name]; ok {
		return fault
	}
	number, code, _ := strings.Cut(name, " ")
	status, err := strconv.Atoi(number)
	if err != nil {
		t.Fatalf("scenarios.json has the unknown fault %q", name)
	}
	return flaky.Answer(status, code)
}
