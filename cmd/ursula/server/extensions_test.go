package server

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"ursula/integration/lib/scenario"
)

var rewriteScenarios = flag.Bool("rewrite", false, "rewrite the expected text of scenarios; read the diff before you keep it")

// TestScenarios plays testdata/scenarios/*.txt: what clients of the extensions do, and what
// docs/reference/compatibility.md promises. A block has one or more requests, each a line "METHOD
// PATH", its headers, and lines of body that begin with ">". The answer is the status, what headers
// say of the stream, and the body; of an error only its code.
//
// Streams are in the bucket work, unless a scenario needs settings. Control characters of an answer
// are written as in Go.
//
//	@7         the offset at position 7, in the stream that was answered last
//	frame(x)   x behind its length, for append-batch
//	base64(x)  for transactions
//	update(x)  x behind its length, for Yjs documents
func TestScenarios(t *testing.T) { playScenarios(t, run(t, plain(t))[0]) }

// TestScenariosAtAnEdge wants the same answers from an edge, whose rights are few.
func TestScenariosAtAnEdge(t *testing.T) { playScenarios(t, edgeOfOne(t, plain(t))) }

func playScenarios(t *testing.T, server running) {
	url := strings.TrimSuffix(server.url, "/v1/stream/")
	if made := (&caller{t: t, url: url}).play("PUT /work"); !strings.HasPrefix(made, "201") {
		t.Fatal(made)
	}
	scenario.PlayAll(t, *rewriteScenarios, func(t *testing.T) func(string) string {
		c := &caller{t: t, url: url}
		return c.play
	})
}

// caller sends the requests of a scenario.
type caller struct {
	t           *testing.T
	url         string
	incarnation string // incarnation of the last offset in a response
}

func (c *caller) play(input string) string {
	var out strings.Builder
	var requests [][]string
	for line := range strings.SplitSeq(input, "\n") {
		switch {
		case strings.HasPrefix(line, "#"):
		case strings.Contains(line, " /"):
			requests = append(requests, []string{line})
		default:
			last := len(requests) - 1
			requests[last] = append(requests[last], line)
		}
	}
	for _, lines := range requests {
		out.WriteString(c.send(lines))
	}
	return out.String()
}

func (c *caller) send(lines []string) string {
	c.t.Helper()
	method, path, _ := strings.Cut(c.fill(lines[0]), " ")
	var body []string
	header := make(http.Header)
	for _, line := range lines[1:] {
		if text, ok := strings.CutPrefix(line, ">"); ok {
			body = append(body, c.fill(text))
			continue
		}
		name, value, _ := strings.Cut(line, ": ")
		header.Set(name, c.fill(value))
	}
	request, err := http.NewRequestWithContext(c.t.Context(), method, c.url+path, strings.NewReader(strings.Join(body, "\n")))
	if err != nil {
		c.t.Fatal(err)
	}
	request.Header = header
	response, err := http.DefaultTransport.RoundTrip(request) // follows no redirect
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return c.told(response, string(content))
}

var (
	placeholder = regexp.MustCompile(`@(\d+)`)
	token       = regexp.MustCompile(`(\d{16})_(\d{16})`)
	call        = regexp.MustCompile(`(frame|base64|update)\((.*?)\)`)
	moment      = regexp.MustCompile(`_at_ms":\d+`)
	derivedID   = regexp.MustCompile(`"?\b[0-9a-f]{32}\b"?`)
	unprintable = regexp.MustCompile(`[\x00-\x08]`)
	boundary    = regexp.MustCompile(`boundary="?([^"\s]+)"?`)
)

// fill replaces what stands for something that a line cannot have.
func (c *caller) fill(text string) string {
	text = placeholder.ReplaceAllStringFunc(text, func(at string) string {
		position, _ := strconv.Atoi(at[1:])
		return fmt.Sprintf("%016d_%s", position, c.incarnation)
	})
	return call.ReplaceAllStringFunc(text, func(made string) string {
		parts := call.FindStringSubmatch(made)
		switch parts[1] {
		case "base64":
			return base64.StdEncoding.EncodeToString([]byte(parts[2]))
		case "update":
			return string(binary.AppendUvarint(nil, uint64(len(parts[2])))) + parts[2]
		}
		return string(binary.BigEndian.AppendUint32(nil, uint32(len(parts[2])))) + parts[2]
	})
}

// told returns what a scenario says of a response.
func (c *caller) told(response *http.Response, body string) string {
	var out strings.Builder
	fmt.Fprintln(&out, response.StatusCode)
	for _, name := range slices.Sorted(maps.Keys(response.Header)) {
		about := strings.HasPrefix(name, "Stream-") || strings.HasPrefix(name, "Producer-") || name == "Content-Type" || name == "Location"
		varies := name == "Stream-Cursor" || name == "Stream-Created-At" || strings.Contains(name, "Digest") ||
			name == "Stream-Identity" && derivedID.MatchString(response.Header.Get(name)) ||
			name == "Stream-Next-Offset" && response.Request.URL.Query().Has("awareness")
		if about && !varies && response.StatusCode < 400 || name == "Stream-Record-Next" {
			fmt.Fprintf(&out, "%s: %s\n", name, strings.TrimPrefix(response.Header.Get(name), c.url))
		}
	}
	var problem struct{ Code string }
	if response.StatusCode >= 400 && body != "" {
		if err := json.Unmarshal([]byte(body), &problem); err != nil {
			c.t.Fatalf("%v in %s", err, body)
		}
		body = problem.Code
	}
	for line := range strings.SplitSeq(strings.TrimRight(strings.ReplaceAll(body, "\r", ""), "\n"), "\n") {
		if line != "" {
			out.WriteString("> " + line + "\n")
		}
	}
	text := moment.ReplaceAllString(out.String(), `_at_ms":TIME`)
	text = derivedID.ReplaceAllString(text, "ID")
	text = unprintable.ReplaceAllStringFunc(text, func(c string) string { return fmt.Sprintf(`\x%02x`, c) })
	if found := boundary.FindStringSubmatch(text); found != nil {
		text = strings.ReplaceAll(text, found[1], "BOUNDARY")
	}
	return token.ReplaceAllStringFunc(text, func(offset string) string {
		parts := token.FindStringSubmatch(offset)
		c.incarnation = parts[2]
		position, _ := strconv.Atoi(parts[1])
		return "@" + strconv.Itoa(position)
	})
}
