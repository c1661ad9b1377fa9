package client

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"mime"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"ursula/integration/lib/flaky"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// reference starts the protocol's reference server, and returns its URL.
func reference(t *testing.T) string {
	cmd := exec.CommandContext(t.Context(), "node", harness.Path(t, "integration", "bench", "servers", "server.js"))
	output, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // it was killed
	line, _ := bufio.NewReader(output).ReadString('\n')
	address, found := strings.CutPrefix(strings.TrimSpace(line), "listening ")
	if !found {
		t.Fatalf("the reference server printed %q: run `make node-modules`", line)
	}
	return address
}

// site is a server whose requests must succeed.
type site struct {
	t   *testing.T
	url string
}

func (s site) stream(name string) string { return s.url + wire.Path(name) }

func (s site) do(method, name, contentType, body string, fields ...wire.Field) wire.Reply {
	s.t.Helper()
	reply, err := wire.New(s.url).Do(s.t.Context(), method, name, []byte(body), append(fields, wire.Type(contentType))...)
	if err != nil || !reply.OK() {
		s.t.Fatalf("%s %s: %v, %v", method, name, reply, err)
	}
	return reply
}

// read returns a body without the line breaks that Ursula puts between JSON messages.
func (s site) read(name string) string {
	reply := s.do("GET", name, "", "")
	if reply.Header.Get("Content-Type") == asJSON {
		return strings.ReplaceAll(string(reply.Body), "\n", "")
	}
	return string(reply.Body)
}

const (
	asJSON  = "application/json"
	asText  = "text/plain"
	asBytes = "application/octet-stream"
)

func copyStreams(t *testing.T, args ...string) (string, error) {
	output, err := exec.CommandContext(t.Context(), os.Getenv(harness.BinaryVar), append([]string{"stream", "copy"}, args...)...).CombinedOutput()
	return string(output), err
}

func mustCopy(t *testing.T, want string, args ...string) {
	t.Helper()
	if output, err := copyStreams(t, args...); err != nil || !strings.Contains(output, want) {
		t.Fatalf("copy %q: %v, want %q in:\n%s", args, err, want, output)
	}
}

func mustRefuse(t *testing.T, want string, args ...string) {
	t.Helper()
	if output, err := copyStreams(t, args...); err == nil || !strings.Contains(output, want) {
		t.Errorf("copy %q: %v, want %q in:\n%s", args, err, want, output)
	}
}

func noise(size int) string {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return string(data)
}

func TestCopyFromTheReferenceServer(t *testing.T) {
	harness.Parallel(t)
	old, ours := site{t, reference(t)}, site{t, harness.Start(t, harness.Config{Args: []string{"--max-body", "64KiB"}}).URL()}
	old.do("PUT", "app/json", asJSON, `[{"a": "x\ny"}, [1, 2], []]`, wire.Field{Name: "Stream-TTL", Value: "3600"})
	old.do("POST", "app/json", asJSON, "["+strings.Repeat(`"message",`, 20_000)+"null]", wire.Closing())
	old.do("PUT", "app/a%20b/text", asText, "one\r\ntwo", wire.Field{Name: "Stream-Expires-At", Value: "2099-01-01T01:00:00+01:00"})
	old.do("PUT", "app/bytes", asBytes, noise(500_000))
	old.do("PUT", "app/empty", asJSON, "", wire.Closing())
	old.do("PUT", "other", asText, "x")

	target, _ := url.Parse(ours.url)
	lossy := site{t, serve(t, flaky.New(target, loseEvery))}
	var both sync.WaitGroup
	for range 2 {
		both.Go(func() {
			if output, err := copyStreams(t, "--prefix", old.stream("app/"), lossy.stream("new/")); err != nil || !strings.Contains(output, "4 copied and verified") {
				t.Errorf("%v: %s", err, output)
			}
		})
	}
	both.Wait()
	for _, name := range []string{"json", "a%20b/text", "bytes", "empty"} {
		from, to := old.do("HEAD", "app/"+name, "", "").Header, ours.do("HEAD", "new/"+name, "", "").Header
		for _, header := range []string{"Content-Type", "Stream-Ttl", "Stream-Closed"} {
			if from.Get(header) != to.Get(header) {
				t.Errorf("%s: %s is %q, want %q", name, header, to.Get(header), from.Get(header))
			}
		}
		if got := ours.read("new/" + name); got != old.read("app/"+name) {
			t.Errorf("%s: %.80q", name, got)
		}
	}
	if got := ours.do("HEAD", "new/a%20b/text", "", "").Header.Get("Stream-Expires-At"); got != "2099-01-01T00:00:00Z" {
		t.Errorf("it expires at %q", got)
	}

	old.do("POST", "app/a%20b/text", asText, "\nthree")
	list := filepath.Join(t.TempDir(), "names")
	if err := os.WriteFile(list, []byte("\ufeffa b/text\r\n\r\n"+old.stream("app/json")+"\r\nmissing\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	mustRefuse(t, "2 copied and verified, 1 failed; 200.0 kB read, 6 B appended", "--list", list, old.stream("app/"), ours.stream("new/"))
	mustCopy(t, "offsets differ", ours.stream("new/json"), old.stream("back"))
	if old.read("back") != old.read("app/json") {
		t.Error("the copy to the reference server differs")
	}

	for body, want := range map[string]string{"y": "other data", "xy": "other data"} {
		ours.do("PUT", body, asText, body)
		if mustRefuse(t, want, old.stream("other"), ours.stream(body)); ours.read(body) != body {
			t.Errorf("the destination was changed to %q", ours.read(body))
		}
	}
	mustRefuse(t, "content type", old.stream("other"), ours.stream("new/bytes"))
	ours.do("PUT", "closed", asText, "", wire.Closing())
	mustRefuse(t, "closed", old.stream("other"), ours.stream("closed"))
	mustRefuse(t, "no stream to copy", "--prefix", old.stream("none/"), ours.stream("new/"))
	mustRefuse(t, "copied again", "--prefix", ours.stream("new/"), strings.Replace(ours.stream("new/new/"), "127.0.0.1", "localhost", 1))
	mustRefuse(t, "--prefix or --list", old.stream("app/"), ours.stream("new/"))
	mustRefuse(t, "control character", old.stream("other"), ours.stream("tab%09"))

	old.do("PUT", "odd/u%40x,y", asText, "odd")
	if err := os.WriteFile(list, []byte("/v1/stream/odd/u%40x,y\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if mustCopy(t, "1 copied", "--list", list, old.stream("odd/"), ours.stream("odd/")); ours.read("odd/u@x,y") != "odd" {
		t.Error("a path of the list was not copied")
	}
	ours.do("PUT", "__ds/snapshot/other?offset="+ours.do("PUT", "other", asText, "x", wire.Closing()).Next(), asText, "state")
	if mustCopy(t, "the snapshot was not copied", ours.stream("other"), old.stream("plain")); !old.do("HEAD", "plain", "", "").Closed() {
		t.Error("the copy is open")
	}
}

func TestAKilledCopyResumes(t *testing.T) {
	harness.Parallel(t)
	old, ours := site{t, reference(t)}, site{t, harness.Start(t, harness.Config{}).URL()}
	old.do("PUT", "a", asBytes, noise(7<<20))
	target, _ := url.Parse(ours.url)
	ctx, kill := context.WithCancel(t.Context())
	var appends atomic.Int64
	proxy := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if token := r.Header.Get("Authorization"); token != "Bearer ours" {
			t.Errorf("the destination got %q", token)
		}
		if r.Method == http.MethodPost && appends.Add(1) >= 2 {
			kill()
			return
		}
		httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, r)
	}))
	source, _ := url.Parse(old.url)
	spy := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if token := r.Header.Get("Authorization"); token != "" {
			t.Errorf("the source got %q", token)
		}
		httputil.NewSingleHostReverseProxy(source).ServeHTTP(w, r)
	}))
	if _, err := harness.TryCommand(ctx, []string{"URSULA_TOKEN=ours"}, "stream", "copy", spy+wire.Path("a"), proxy+wire.Path("a")); err == nil {
		t.Fatal("the copy was not killed")
	}
	mustCopy(t, "7.3 MB read, 5.2 MB appended", old.stream("a"), ours.stream("a"))
	if ours.read("a") != noise(7<<20) {
		t.Error("the copy differs")
	}
}

func TestCopyFollowsUntilTheCutOver(t *testing.T) {
	harness.Parallel(t)
	ours := site{t, harness.Start(t, harness.Config{}).URL()}
	for i, old := range []site{{t, reference(t)}, ours} {
		to := fmt.Sprintf("to-%d/", i)
		old.do("PUT", "chat/a", asJSON, "1")
		old.do("PUT", "chat/gone", asJSON, "1")
		var output bytes.Buffer
		cmd := exec.CommandContext(t.Context(), os.Getenv(harness.BinaryVar), "stream", "copy", "--prefix", "--follow", "--delete", "--interval", "50ms", old.stream("chat/"), ours.stream(to))
		cmd.Stdout, cmd.Stderr = &output, &output
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		await := func(name, want string, closed bool) {
			harness.Until(t, name+" is "+want, func() bool {
				reply, err := wire.New(ours.url).Read(t.Context(), to+name, "-1")
				return err == nil && string(reply.Body) == want && reply.Closed() == closed
			})
		}
		await("gone", "[1]", false)
		old.do("PUT", "chat/b", asJSON, "7")
		await("b", "[7]", false)
		old.do("DELETE", "chat/gone", "", "")
		old.do("POST", "chat/b", asJSON, "", wire.Closing())
		await("b", "[7]", true)
		old.do("POST", "chat/a", asJSON, "2")
		old.do("PUT", "chat/last", asJSON, "9")
		if err := cmd.Process.Signal(os.Interrupt); err != nil {
			t.Fatal(err)
		}
		if err := cmd.Wait(); err != nil || !strings.Contains(output.String(), "3 copied and verified, 0 failed") || !strings.Contains(output.String(), "was deleted") {
			t.Fatalf("%v: %s", err, &output)
		}
		if reply, err := wire.New(ours.url).Read(t.Context(), to+"gone", "-1"); err != nil || reply.OK() {
			t.Errorf("the copy of the deleted stream: %v, %v", reply, err)
		}
		if got := ours.read(to+"a") + ours.read(to+"last"); got != "[1,2][9]" {
			t.Errorf("after the cut-over: %s", got)
		}
	}
}

func TestCopyCarriesSnapshotsAndAttributes(t *testing.T) {
	harness.Parallel(t)
	s := site{t, harness.Start(t, harness.Config{}).URL()}
	s.do("PUT", "/docs", "", "")
	for i, c := range []struct {
		contentType string
		trimAfter   int
		want        string
	}{{asJSON, 0, "[1,2,3]"}, {asJSON, 1, "[2,3]"}, {asJSON, 2, "[3]"}, {asBytes, 0, "123"}, {asBytes, 1, "23"}, {asBytes, 2, "3"}} {
		name, copied := fmt.Sprint("doc", i), fmt.Sprint("/docs/doc", i)
		offsets := []string{s.do("PUT", name, c.contentType, "", wire.Field{Name: "Stream-Attrs", Value: `{"title":"T"}`}).Next()}
		for _, message := range []string{"1", "2", "3"} {
			offsets = append(offsets, s.do("POST", name, c.contentType, message).Next())
		}
		s.do("PUT", "__ds/snapshot/"+name+"?offset="+offsets[2], asText, "state")
		s.do("PUT", "__ds/retention/"+name+"?offset="+offsets[c.trimAfter], "", "")
		for range 2 {
			output, err := copyStreams(t, s.stream(name), s.stream(copied))
			if err != nil || strings.Contains(output, "the source is trimmed") != (c.trimAfter > 0) {
				t.Fatalf("%+v: %v: %s", c, err, output)
			}
		}
		if reply, err := wire.New(s.url).Read(t.Context(), copied, "-1"); err != nil || reply.OK() != (c.trimAfter == 0) {
			t.Errorf("%+v: a read from the beginning gets %v, %v", c, reply, err)
		}
		head := s.do("HEAD", copied, "", "").Header
		first, at := head.Get("Stream-Retained-Offset"), head.Get("Stream-Snapshot-Offset")
		got := fmt.Sprint(s.read(copied+"?offset="+first), s.read(copied+"/snapshot/"+at), strings.Trim(s.read(copied+"?offset="+at), "[]"), s.read(copied+"/attrs"))
		if want := c.want + `state3{"title":"T"}`; got != want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestCopyKeepsTheAppendsOfABinaryDocument(t *testing.T) {
	harness.Parallel(t)
	s := site{t, harness.Start(t, harness.Config{}).URL()}
	target, _ := url.Parse(s.url)
	lossy := site{t, serve(t, flaky.New(target, loseEvery))}
	offsets := []string{s.do("PUT", "doc", asBytes, "first").Next()}
	for i := range 600 {
		offsets = append(offsets, s.do("POST", "doc", asBytes, fmt.Sprint(i)).Next())
	}
	// These appends are larger than a batch, and cross the end of a page.
	for _, size := range []int{3 << 20, 3 << 20, 1} {
		s.do("POST", "doc", asBytes, noise(size))
	}
	parts := func(name string) []string {
		reply := s.do("GET", "__ds/bootstrap/"+name, "", "")
		_, parameters, _ := mime.ParseMediaType(reply.Header.Get("Content-Type"))
		return strings.Split(string(reply.Body), parameters["boundary"])
	}
	// Each snapshot is published after its data was copied.
	for _, snapshot := range []string{"", offsets[7], offsets[590]} {
		if snapshot != "" {
			s.do("PUT", "__ds/snapshot/doc?offset="+snapshot, asText, "state")
			s.do("POST", "doc", asBytes, "more")
		}
		mustCopy(t, "1 copied", s.stream("doc"), lossy.stream("copy"))
		if got, want := parts("copy"), parts("doc"); !slices.Equal(got, want) {
			t.Fatalf("snapshot %q: the copy has %d parts, and the source %d", snapshot, len(got), len(want))
		}
	}
}

func TestTheLastPassOfACopyLooksAtEveryStream(t *testing.T) {
	harness.Parallel(t)
	old, ours := site{t, reference(t)}, site{t, harness.Start(t, harness.Config{}).URL()}
	for i, c := range []struct {
		source site
		closed bool
		change func(s site, name string)
		want   string
	}{
		{old, false, func(s site, name string) {
			s.do("DELETE", name, "", "")
			s.do("PUT", name, asText, "new")
			s.do("POST", name, asText, "er")
		}, "other data"},
		{ours, true, func(s site, name string) {
			s.do("DELETE", name, "", "")
			s.do("PUT", name, asText, "new", wire.Closing())
		}, "1 failed"},
		{ours, true, func(s site, name string) { s.do("PUT", "__ds/attrs/"+name, asJSON, `{"title":"Solved"}`) }, "1 copied and verified, 0 failed"},
	} {
		from, to := fmt.Sprintf("from-%d/", i), fmt.Sprintf("to-%d/", i)
		if c.source.do("PUT", from+"a", asText, "old"); c.closed {
			c.source.do("POST", from+"a", asText, "", wire.Closing())
		}
		cmd := exec.CommandContext(t.Context(), os.Getenv(harness.BinaryVar), "stream", "copy", "--prefix", "--follow", "--interval", "1h", c.source.stream(from), ours.stream(to))
		pipe, _ := cmd.StderrPipe()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		messages := bufio.NewReader(pipe)
		for line, err := "", error(nil); err == nil && !strings.Contains(line, "caught up"); {
			line, err = messages.ReadString('\n')
		}
		c.change(c.source, from+"a")
		_ = cmd.Process.Signal(os.Interrupt)
		rest, _ := io.ReadAll(messages)
		if err := cmd.Wait(); (err == nil) != (i == 2) || !strings.Contains(string(rest), c.want) {
			t.Errorf("case %d: %v: %s", i, err, rest)
		}
	}
	if got := ours.read("__ds/attrs/to-2/a"); got != `{"title":"Solved"}` {
		t.Errorf("attributes: %s", got)
	}
}
