package contract

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"ursula/integration/lib/harness"
)

// token is every client's credential. No error or warning may show it.
const token = "secret-of-the-contract"

// request is the input of a driver.
type request struct {
	Call     string   `json:"call"`
	Server   string   `json:"server"`
	Token    string   `json:"token"`
	Stream   string   `json:"stream"`
	Idle     string   `json:"idle"` // the stream of Options.Readers; it has one message
	Messages []string `json:"messages"`
	Number   int      `json:"number"` // the record of "read-record", or the count of "last"
	Options  options  `json:"options"`
}

// result is the output of a driver.
type result struct {
	Batches [][]string `json:"batches"` // messages of a read, or names of a listing
	Numbers []int      `json:"numbers"` // of the first message of each numbered batch
	Existed bool       `json:"existed"` // the result of "delete"
	Error   *failure   `json:"error"`
}

// failure is an error that a client has returned.
type failure struct {
	Text           string  `json:"text"`
	Status         int     `json:"status"`
	Code           *string `json:"code"` // nil if the client does not show codes
	UnknownOutcome bool    `json:"unknownOutcome"`
	Foreign        bool    `json:"foreign"` // its type is that of a library below the client
}

// driver makes the calls of one client, one at a time.
type driver interface {
	// call returns an error if the driver itself has failed, or ctx has ended.
	call(ctx context.Context, r request) (result, error)
	// warnings returns the standard error since the last call began.
	warnings() string
}

// client is one of the clients under test.
type client struct {
	name  string
	calls string // those that it has, separated by spaces
	start func(t *testing.T, environment []string) driver
}

func clients() []client {
	const (
		common   = "create head append read follow "
		everyday = "append-creating read-record last delete "
		python   = common + everyday + "close list write append-buffer append-beside-readers write-and-exit"
	)
	return []client{
		{"sdk", common + everyday + "close list append-buffer append-beside-readers", program("node", "drivers/sdk.js")},
		{"open", "read follow", program("node", "drivers/sdk.js", "open")},
		{"handle", common + "close write append-buffer append-beside-readers", program("node", "drivers/sdk.js", "handle")},
		{"go", common + everyday + "close list append-beside-readers", program(os.Args[0], goDriverArgument)},
		{"python", python, program("python3", "drivers/python_driver.py")},
		{"asyncio", python, program("python3", "drivers/python_driver.py", "asyncio")},
		{"command", common + "close list", func(_ *testing.T, environment []string) driver { return &commands{environment: environment} }},
	}
}

// process is a driver that is a program.
type process struct {
	input  io.Writer
	output *bufio.Reader
	stop   func()
	transcript
}

// program returns the function that starts a driver. The driver ends with the test.
func program(name string, args ...string) func(*testing.T, []string) driver {
	return func(t *testing.T, environment []string) driver {
		ctx, stop := context.WithCancel(t.Context())
		p, cmd := &process{stop: stop}, exec.CommandContext(ctx, name, args...)
		modules := harness.Path(t, "integration/client/python_modules") + ":" + harness.Path(t, "edge/python/src")
		cmd.Env = withoutProxies(slices.Concat(environment, harness.PythonCache(t), []string{"PYTHONPATH=" + modules}))
		cmd.Stderr = &p.transcript
		input, _ := cmd.StdinPipe() // fails only after Start
		output, _ := cmd.StdoutPipe()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Wait() })
		p.input, p.output = input, bufio.NewReader(output)
		return p
	}
}

// withoutProxies returns the test's environment without its proxies, and with added variables.
func withoutProxies(added []string) (environment []string) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); !strings.HasSuffix(strings.ToLower(name), "_proxy") {
			environment = append(environment, variable)
		}
	}
	return append(environment, added...)
}

func (p *process) call(ctx context.Context, r request) (got result, err error) {
	defer context.AfterFunc(ctx, p.stop)()
	p.reset()
	if err := json.NewEncoder(p.input).Encode(r); err != nil {
		return got, fmt.Errorf("send the call: %w", err)
	}
	line, err := p.output.ReadBytes('\n')
	if err == io.EOF && ctx.Err() == nil && r.Call == "write-and-exit" {
		return got, nil
	}
	if err != nil {
		return got, fmt.Errorf("await the result: %w, %w", err, context.Cause(ctx))
	}
	return got, json.Unmarshal(line, &got)
}

// transcript collects a standard error. It is safe for concurrent use.
type transcript struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (t *transcript) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text.Write(p)
}

func (t *transcript) warnings() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text.String()
}

func (t *transcript) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text.Reset()
}
