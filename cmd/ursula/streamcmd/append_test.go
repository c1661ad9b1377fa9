package streamcmd

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"ursula/cmd/ursula/streamcmd/streamappend"
	"ursula/core/base/textfile/textfiletest"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
	"ursula/integration/lib/testtier"
)

const (
	typeJSON   = "application/json"
	typeText   = "text/plain"
	typeBinary = "application/octet-stream"
)

// interceptor stands between the command and the server's handler for each POST.
type interceptor func(w http.ResponseWriter, r *http.Request, next http.Handler)

// testServer is the real protocol handler on a store in memory.
type testServer struct {
	t         *testing.T
	store     *httpapitest.Store
	root      string
	streams   int
	posts     atomic.Int64
	intercept atomic.Pointer[interceptor]
}

func newServer(t *testing.T, maxBody int64) *testServer {
	store := httpapitest.New()
	s := &testServer{t: t, store: store}
	handler := httpapi.New(httpapi.Options{
		Access:  access.AllowAll{},
		Writer:  store,
		Reader:  store,
		Records: store,
		Tails:   store,
		Buckets: store.Buckets(),
		MaxBody: maxBody,
	})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			s.posts.Add(1)
			body, err := io.ReadAll(r.Body) // so that a refusal does not close the connection
			if err != nil {
				panic(http.ErrAbortHandler)
			}
			r.Body = io.NopCloser(bytes.NewReader(body))
			if intercept := s.intercept.Load(); intercept != nil {
				(*intercept)(w, r, handler)
				return
			}
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	s.root = server.URL + "/v1/stream/"
	return s
}

func (s *testServer) use(i interceptor) { s.intercept.Store(&i) }

func (s *testServer) create(contentType string) (url string) {
	s.streams++
	url = fmt.Sprint(s.root, s.streams)
	do(s.t, "", "create", url, "--content-type", contentType)
	return url
}

func expectContent(t *testing.T, url, want string) {
	t.Helper()
	if got := do(t, "", "read", url); got != want {
		t.Fatalf("the stream has %d bytes, want %d:\n%.200q\n%.200q", len(got), len(want), got, want)
	}
}

func numbered(from, to int) string {
	var b strings.Builder
	for i := from; i < to; i++ {
		fmt.Fprintf(&b, "[%d,9007199254740993]\n", i)
	}
	return b.String()
}

func TestReadThenAppendRoundTripsBeyondTheBodyLimit(t *testing.T) {
	binary := make([]byte, 100_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(binary[:50_000]) // never fails
	s := newServer(t, 16<<10)
	for contentType, content := range map[string]string{
		typeJSON:   "[]\n[[1]]\n1e400\n\"<\\u00e9>\"\n" + numbered(0, 5000),
		typeText:   "\uFEFFa\r\n\n" + strings.Repeat("日本", 10_000) + "\n" + numbered(0, 2000) + "no end",
		typeBinary: string(binary),
	} {
		for _, flags := range [][]string{nil, {"--lines"}} {
			url := s.create(contentType)
			do(t, content, append([]string{"append", url}, flags...)...)
			expectContent(t, url, content)
			if contentType == typeJSON {
				raw, clone := do(t, "", "read", url, "--raw", "--page-bytes", "10KB"), s.create(typeJSON)
				do(t, raw, "append", clone)
				expectContent(t, clone, content)
			}
		}
	}
}

func TestInputBeyondWhatIsHeldInMemory(t *testing.T) {
	testtier.Large(t)
	url, content := newServer(t, 0).create(typeBinary), strings.Repeat("x", streamappend.MaxBuffered+1000)+"\nend"
	do(t, content, "append", url, "--close")
	expectContent(t, url, content)
}

func TestLargeInputIsOneAppendIfTheServerTakesIt(t *testing.T) {
	testtier.Large(t)
	s := newServer(t, 2*streamappend.MaxBuffered)
	url, content := s.create(typeBinary), strings.Repeat("x", streamappend.MaxBuffered+1000)
	broken := io.MultiReader(strings.NewReader(content), iotest.ErrReader(io.ErrClosedPipe))
	if _, err := runCommand(t.Context(), broken, io.Discard, "append", url); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("broken input: %v", err)
	}
	stderr, err := runCommand(t.Context(), strings.NewReader(content), io.Discard, "append", url)
	if err != nil || stderr != "" || s.posts.Load() > 2 {
		t.Errorf("%v after %d requests, said %q", err, s.posts.Load(), stderr)
	}
	expectContent(t, url, content)
}

func TestWholeJSONInput(t *testing.T) {
	s := newServer(t, 0)
	for in, want := range map[string]string{
		"[1,2]\n": "1\n2\n", "[1,2]\n[3]\n": "[1,2]\n[3]\n", "{\n\"a\": 1\n}\n{\n}\n": "{\"a\":1}\n{}\n", "7": "7\n", " \n": "",
	} {
		url := s.create(typeJSON)
		do(t, in, "append", url)
		expectContent(t, url, want)
	}
	url := s.create(typeJSON)
	for _, in := range []string{"2030-01-31", "1\n2,3\n", "[1,2", "[1,]", "{}]", "[1}", "[1]2"} {
		if _, err := runCommand(t.Context(), strings.NewReader(in), io.Discard, "append", url); err == nil {
			t.Errorf("%q was accepted", in)
		}
	}
	expectContent(t, url, "")
}

func TestJSONInputInAnyEncoding(t *testing.T) {
	const content = "{\"é\":1}\n[1,2]\n"
	s := newServer(t, 0)
	for name, in := range textfiletest.Variants(content) {
		t.Log(name)
		url := s.root + fmt.Sprintf("%x", name)
		do(t, string(in), "create", url, "--content-type", typeJSON)
		do(t, string(in), "append", url)
		do(t, string(in), "append", url, "--lines")
		expectContent(t, url, strings.Repeat(content, 3))
	}
}

func TestLinesBeforeABadOneAreAppended(t *testing.T) {
	s := newServer(t, 4096)
	for _, bad := range []string{"3,4", strings.Repeat("[", 600) + strings.Repeat("]", 600), `"` + strings.Repeat("x", 5000) + `"`} {
		for _, producer := range []string{"", "p"} {
			url := s.create(typeJSON)
			_, err := runCommand(t.Context(), strings.NewReader("1\n\n2\n"+bad+"\n5\n"), io.Discard, "append", url, "--lines", "--close", "--producer", producer)
			if err == nil || !strings.Contains(err.Error(), "line 4") {
				t.Errorf("%.20s: %v", bad, err)
			}
			do(t, "6", "append", url) // it is still open
			expectContent(t, url, "1\n2\n6\n")
		}
	}
}

func TestFastInputIsBatchedAndSlowInputIsNotHeldBack(t *testing.T) {
	for _, producer := range []string{"", "p"} {
		s := newServer(t, 0)
		url, arrived, proceed := s.create(typeJSON), make(chan bool), make(chan bool)
		s.use(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			s.intercept.Store(nil)
			arrived <- true
			<-proceed
			next.ServeHTTP(w, r)
		})
		in, pipe := io.Pipe()
		go func() {
			defer pipe.Close()
			fmt.Fprint(pipe, numbered(0, 1))
			<-arrived // while the pipe is open
			fmt.Fprint(pipe, numbered(1, 10_000))
			fmt.Fprint(pipe, "\n") // read only after the lines before it
			close(proceed)
		}()
		if _, err := runCommand(t.Context(), in, io.Discard, "append", url, "--lines", "--producer", producer); err != nil || s.posts.Load() != 2 {
			t.Fatalf("%v after %d requests", err, s.posts.Load())
		}
		expectContent(t, url, numbered(0, 10_000))
	}
}

// withoutRanges makes the server behave like release 0.2.
func withoutRanges(w http.ResponseWriter, r *http.Request, next http.Handler) {
	r.Header.Del("Producer-Seq-Range")
	next.ServeHTTP(w, r)
}

func TestRerunsAppendEachLineOnce(t *testing.T) {
	for seed := range uint64(12) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := newServer(t, 100+random.Int64N(1000)) // varies the batch boundaries
		url, content := s.create([]string{typeJSON, typeText}[seed%2]), numbered(0, 60)
		if seed%3 == 0 {
			s.use(withoutRanges)
		}
		var runs sync.WaitGroup
		for range 4 { // concurrent runs, whose input breaks off anywhere
			in := io.MultiReader(strings.NewReader(content[:random.IntN(len(content))]), iotest.ErrReader(io.ErrClosedPipe))
			runs.Go(func() {
				if _, err := runCommand(t.Context(), in, io.Discard, "append", url, "--lines", "--producer", "p"); !errors.Is(err, io.ErrClosedPipe) {
					t.Errorf("seed %d: %v", seed, err)
				}
			})
		}
		runs.Wait()
		for range 2 {
			do(t, content, "append", url, "--lines", "--producer", "p", "--close")
			expectContent(t, url, content)
		}
	}
}

func TestABatchOfAKilledRunArrivesLate(t *testing.T) {
	for _, beforeRerun := range []bool{true, false} {
		s := newServer(t, 0)
		url := s.create(typeText)
		s.use(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			s.intercept.Store(nil)
			late := httptest.NewRequest(http.MethodPost, url, strings.NewReader(numbered(0, 7)))
			late.Header = http.Header{"Content-Type": {typeText}, "Producer-Id": {"p"}, "Producer-Epoch": {"0"}, "Producer-Seq-Range": {"0-6"}}
			if beforeRerun {
				next.ServeHTTP(httptest.NewRecorder(), late)
				next.ServeHTTP(w, r)
			} else {
				next.ServeHTTP(w, r)
				next.ServeHTTP(httptest.NewRecorder(), late)
			}
		})
		do(t, numbered(0, 3), "append", url, "--lines", "--producer", "p")
		do(t, numbered(0, 10), "append", url, "--lines", "--producer", "p")
		expectContent(t, url, numbered(0, 10))
	}
}

func TestLostAnswersRepeatNothing(t *testing.T) {
	for _, producer := range []string{"", "p"} {
		s := newServer(t, 1000)
		url := s.create(typeJSON)
		var stored atomic.Int64
		s.use(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			answer := httptest.NewRecorder()
			if next.ServeHTTP(answer, r); answer.Code == http.StatusOK && stored.Add(1) <= 2 {
				panic(http.ErrAbortHandler)
			}
			maps.Copy(w.Header(), answer.Header())
			w.WriteHeader(answer.Code)
			_, _ = answer.Body.WriteTo(w)
		})
		do(t, numbered(0, 200), "append", url, "--lines", "--producer", producer)
		expectContent(t, url, numbered(0, 200))
	}
}

func TestARunOfRelease070537eIsResumedAndReported(t *testing.T) {
	url := newServer(t, 0).create(typeJSON)
	for seq, line := range []string{"[1, 2]", "3"} { // the old release sent each line as a body
		r, _ := http.NewRequest(http.MethodPost, url, strings.NewReader(line))
		r.Header = http.Header{"Content-Type": {typeJSON}, "Producer-Id": {"p"}, "Producer-Epoch": {"5"}, "Producer-Seq": {fmt.Sprint(seq)}}
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		stderr, err := runCommand(t.Context(), strings.NewReader("[1, 2]\n\n3\n"[:7+3*seq]), io.Discard, "append", url, "--lines", "--producer", "p", "--epoch", "5")
		if err != nil || !strings.Contains(stderr, fmt.Sprintf("skipped %d line", seq+1)) {
			t.Fatalf("%v, said %q", err, stderr)
		}
	}
	stderr, err := runCommand(t.Context(), strings.NewReader("[1, 2]\n\n3\n4\n"), io.Discard, "append", url, "--lines", "--producer", "p", "--epoch", "5")
	if err != nil || !strings.Contains(stderr, "skipped 2 lines, appended 1") {
		t.Fatalf("%v, said %q", err, stderr)
	}
	expectContent(t, url, "1\n2\n3\n4\n")
}

func TestAProducerIsNotReusedForOtherInput(t *testing.T) {
	s := newServer(t, 0)
	for _, c := range []struct{ contentType, first, second string }{
		{typeText, "a\nb\n", "c\nd\ne\n"},
		{typeText, "a\n", "longer than the stream\n"},
		{typeText, "a\ncut sh", "a\ncut short\nc\n"},
		{typeJSON, "1\n2\n", "1\n3\n4\n"},
		{typeJSON, "1\n22\n", "1\n2\n4\n"},
	} {
		url := s.create(c.contentType)
		do(t, c.first, "append", url, "--lines", "--producer", "p")
		do(t, "0\n", "append", url) // another writer
		_, err := runCommand(t.Context(), strings.NewReader(c.second), io.Discard, "append", url, "--lines", "--producer", "p")
		if err == nil || !strings.Contains(err.Error(), "--epoch 1") {
			t.Errorf("%q after %q: %v", c.second, c.first, err)
		}
		do(t, c.second, "append", url, "--lines", "--producer", "p", "--epoch", "1")
		expectContent(t, url, c.first+"0\n"+c.second)
	}
}

func TestShorterInputSucceedsOnlyIfItIsInTheStream(t *testing.T) {
	s := newServer(t, 0)
	for _, contentType := range []string{typeText, typeJSON} {
		url := s.create(contentType)
		do(t, "1\n[2]\n3\n4\n", "append", url, "--lines", "--producer", "p")
		for in, stored := range map[string]bool{"1\n": true, "1\n[2]\n": true, "5\n": false, "1\n[5]\n": false} {
			stderr, err := runCommand(t.Context(), strings.NewReader(in), io.Discard, "append", url, "--lines", "--producer", "p")
			if (err == nil) != stored || !strings.Contains(stderr, "shorter") || !strings.Contains(stderr, "appended 0") {
				t.Errorf("%s, %q: %v, said %q", contentType, in, err, stderr)
			}
		}
		expectContent(t, url, "1\n[2]\n3\n4\n")
	}
}
