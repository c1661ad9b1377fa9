package contract

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

const jsonType = "application/json"

// skipped is the number of messages before those that "read-record" and "last" read.
const skipped = 2

// rig runs scenarios in one client, one at a time.
type rig struct {
	client       client
	server       *harness.Server
	certificates map[string]*tls.Certificate // by scenario.Server
	trust        []string                    // environment in which clients trust "https"
	owner        *testing.T                  // the test that the shared driver ends with
	shared       driver                      // nil until its first use, and after a failure
	streams      int                         // number of names used
}

// trial is one call in one scenario.
type trial struct {
	scenario
	t        *testing.T
	call     string
	direct   *wire.Client // bypasses the proxy
	stream   string
	messages []string // what the call reads or writes
	dead     string   // an address that refuses connections
	proxy    *proxy
}

func (r *rig) run(t *testing.T, s scenario, call string) {
	t.Run(s.Name+"/"+call, func(t *testing.T) {
		r.streams++
		c := &trial{
			scenario: s,
			t:        t,
			call:     call,
			direct:   wire.New(r.server.URL()),
			stream:   fmt.Sprintf("s%04d", r.streams),
			messages: randomMessages(cmp.Or(s.Messages, 3), cmp.Or(s.MessageBytes, 20)),
			dead:     harness.Address(t, "127.0.0.1"),
			proxy:    startProxy(t, r.server.URL(), s, call, r.certificates[s.Server]),
		}
		defer c.direct.CloseIdleConnections()
		d := r.driver(c)
		defer func() {
			if t.Failed() {
				t.Logf("standard error of the client:\n%.4000s", d.warnings())
				r.shared = nil // it may be dead or busy
			}
		}()
		c.check(d, c.perform(d))
	})
}

// driver returns the shared driver, or a new one for a trial that changes or ends its process.
func (r *rig) driver(c *trial) driver {
	if len(c.Environment) > 0 || c.Want.Waits || c.call == "write-and-exit" {
		environment := slices.Clone(r.trust)
		for _, variable := range c.Environment {
			environment = append(environment, c.expand(variable))
		}
		return r.client.start(c.t, environment)
	}
	if r.shared == nil {
		r.shared = r.client.start(r.owner, slices.Clone(r.trust))
	}
	return r.shared
}

func (c *trial) expand(text string) string { return strings.ReplaceAll(text, "$DEAD", c.dead) }

// serverURL returns what the client is given as its server.
func (c *trial) serverURL() string {
	switch {
	case strings.HasPrefix(c.Server, "/"):
		return c.proxy.server.URL + c.Server
	case strings.Contains(c.Server, "://"):
		return c.expand(c.Server)
	}
	return c.proxy.server.URL // with TLS for "https" and "untrusted"
}

// perform prepares the streams, and makes the call.
func (c *trial) perform(d driver) result {
	r := request{Call: c.call, Server: c.serverURL(), Token: token, Stream: c.stream, Idle: "idle-" + c.stream, Messages: []string{}, Options: c.Options}
	var initial []string
	switch c.call {
	case "create", "head", "close", "list", "delete":
	case "read":
		initial = c.messages
	case "read-record":
		initial, r.Number = slices.Concat(make([]string, skipped), c.messages), skipped
	case "last":
		initial, r.Number = slices.Concat(make([]string, skipped), c.messages), len(c.messages)
	case "follow":
		initial = c.messages[:1]
	default:
		r.Messages = c.messages
	}
	if c.exists() {
		c.create(c.name(), initial)
	}
	if c.Options.Readers > 0 {
		c.create(r.Idle, c.messages[:1])
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), harness.Timeout)
	defer cancel()
	var got result
	var err error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		got, err = d.call(ctx, r)
	}()
	defer func() { cancel(); <-ended }()
	if c.Want.Waits {
		c.awaitWarning(d)
		return result{}
	}
	if c.call == "follow" {
		select {
		case <-c.proxy.live: // the rest must arrive through a live read
			c.succeed(c.direct.Append(ctx, c.name(), quote(c.messages[1:]), wire.Type(jsonType), wire.Closing()))
		case <-ended:
		}
	}
	if <-ended; err != nil {
		c.t.Fatalf("the driver has failed: %v", err)
	}
	return got
}

// exists reports whether the stream exists before the call.
func (c *trial) exists() bool {
	if c.Exists != nil {
		return *c.Exists
	}
	return c.call != "create" && c.call != "append-creating"
}

// name returns the stream's name on the server.
func (c *trial) name() string { return c.Want.Stream + c.stream }

func (c *trial) create(name string, messages []string) {
	c.succeed(c.direct.Create(c.t.Context(), name, quote(append([]string{}, messages...)), wire.Type(jsonType)))
}

func (c *trial) succeed(reply wire.Reply, err error) wire.Reply {
	c.t.Helper()
	if err != nil || !reply.OK() {
		c.t.Fatalf("a request that bypasses the proxy got %v, %v", reply, err)
	}
	return reply
}

func (c *trial) awaitWarning(d driver) {
	pattern := regexp.MustCompile(c.expand(c.Want.Warning))
	harness.Until(c.t, fmt.Sprintf("the client warns with %q", pattern), func() bool { return pattern.MatchString(d.warnings()) })
}

// randomMessages returns distinct strings that gzip shrinks by only a quarter.
func randomMessages(count, size int) []string {
	random, data, messages := rand.NewChaCha8([32]byte{}), make([]byte, size*3/4), make([]string, count)
	for i := range messages {
		_, _ = random.Read(data)
		messages[i] = base64.RawURLEncoding.EncodeToString(data)
	}
	return messages
}

// quote returns the JSON of strings.
func quote[T string | []string](value T) []byte {
	text, _ := json.Marshal(value)
	return text
}
