package cluster

import (
	"encoding/base32"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3proxy"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
)

// stream runs `ursula stream`, and returns its standard output.
func (p *patient) stream(input string, args ...string) (string, error) {
	cmd := exec.CommandContext(p.t.Context(), os.Getenv(harness.BinaryVar), append([]string{"stream", "--server", p.Node(1).URL()}, args...)...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.Output()
	return string(out), err
}

func (p *patient) mustStream(input string, args ...string) string {
	p.t.Helper()
	out, err := p.stream(input, args...)
	if err != nil {
		p.t.Fatalf("stream %s: %v", args, err)
	}
	return out
}

// messages returns JSON lines of equal length that compress badly.
func messages(count int) string {
	var lines strings.Builder
	noise, random := make([]byte, 32), rand.NewChaCha8([32]byte{byte(count), byte(count >> 8)})
	text := base32.StdEncoding.WithPadding(base32.NoPadding)
	for range count {
		_, _ = random.Read(noise)
		fmt.Fprintf(&lines, "{\"t\":%q}\n", text.EncodeToString(noise))
	}
	return lines.String()
}

// largest returns the key and the content of the largest cold object.
func (p *patient) largest() (key string, content []byte) {
	for _, each := range p.keys(".cold") {
		if read, _ := os.ReadFile(filepath.Join(p.Store.Bucket.Dir, each)); len(read) > len(content) {
			key, content = each, read
		}
	}
	return key, content
}

// startWithOrders starts a node whose store alone has the JSON stream orders, in one object.
func startWithOrders(t *testing.T, lines string) *patient {
	s3 := s3server.Start(t)
	args := []string{"--groups", "1", "--cold-cache", "0", "--cold-interval", "1h"}
	p := &patient{Cluster: Start(t, Config{Alone: true, S3: s3, Args: args}), t: t, s3: s3}
	p.mustStream("", "create", "orders", "--content-type", "application/json")
	p.mustStream(lines, "append", "orders", "--lines")
	p.ctl("scrub")
	p.forget()
	return p
}

// This follows "Give up lost bytes" in docs/operate/lost-objects.md.
func TestTheRestOfAJSONStreamIsSaved(t *testing.T) {
	testtier.LongOnly(t)
	for _, loss := range []string{"block", "object"} {
		t.Run(loss, func(t *testing.T) {
			harness.Parallel(t)
			old, young := messages(5000), messages(10)
			p := startWithOrders(t, old)
			key, content := p.largest()
			if content[len(content)/2] ^= 3; loss == "block" {
				p.send(http.MethodPut, key, content)
			} else {
				p.send(http.MethodDelete, key, nil)
			}
			p.mustStream(young, "append", "orders", "--lines")

			out, _ := p.try("cold", "repair", key)
			lost := regexp.MustCompile(`(?m)^lost: stream "v1/orders": (\d+) bytes from offset (\d+)_\d+ to (\w+)$`).FindStringSubmatch(out)
			if lost == nil {
				t.Fatal("the repair lists no loss")
			}
			size, _ := strconv.Atoi(lost[1])
			from, _ := strconv.Atoi(lost[2])
			before, _ := p.stream("", "read", "orders", "--page-bytes", strconv.Itoa(max(from, 1)), "--attempts", "1")
			saved := before + p.mustStream("", "read", "orders", "--from", lost[3], "--attempts", "1")
			line := len(young) / 10
			stored := line + len(",")
			if want := old[:from/stored*line] + old[(from+size+stored-1)/stored*line:] + young; saved != want {
				t.Fatalf("%d messages are saved, and %d are intact", len(saved)/line, len(want)/line)
			}

			p.mustStream("", "delete", "orders", "--yes")
			p.mustStream("", "create", "orders", "--content-type", "application/json")
			p.mustStream(saved, "append", "orders", "--lines")
			if p.mustStream("", "read", "orders") != saved {
				t.Error("the new stream has other messages")
			}
			p.requireSaid(p.ctl("cold", "repair"), "nothing is lacking")
		})
	}
}

func TestAnArchivedObjectIsReportedAsSuch(t *testing.T) {
	testtier.LongOnly(t)
	harness.Parallel(t)
	lines := messages(5000)
	p := startWithOrders(t, lines)
	p.mustStream("x", "create", "other")
	p.ctl("scrub") // the tables move to another object
	key, _ := p.largest()
	p.Store.Proxy.Set(s3proxy.Rule{Op: s3proxy.Get, Key: key, Fault: s3proxy.Refuse(http.StatusForbidden, "InvalidObjectState")})
	for range 5 {
		if _, err := p.stream("", "read", "orders", "--attempts", "1"); err == nil {
			t.Fatal("the archived object is read")
		}
	}
	out, _ := p.try("cluster", "status")
	p.requireSaid(out, "archived objects: "+key)
	for _, command := range []string{"repair", "verify"} {
		out, err := p.try("cold", command)
		p.requireSaid(out, "^archived: "+key, "restore them")
		if err == nil || regexp.MustCompile("lost:|damaged:|nothing is lacking").MatchString(out) {
			t.Errorf("cold %s misreports the object: %v", command, err)
		}
	}
	p.Store.Proxy.Set()
	p.requireSaid(p.ctl("cold", "repair"), "nothing is lacking")
	if p.mustStream("", "read", "orders") != lines {
		t.Error("the restored stream has other messages")
	}
}
