package sim

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/integration/chaos/clients"
	"ursula/integration/lib/wire"
)

// lie changes the answers to some requests, and names the violation that the clients must report.
type lie struct {
	request string // matches the method and the URL
	// from is a pattern in the status and the body, which are joined by a space, or "Header: text";
	// to is its replacement.
	from, to  string
	violation string
}

func lies() []lie {
	return []lie{
		{`GET .*/bootstrap/records$`, `#(\d)`, "#9$1", "the parts are"},
		{`GET .*/records\?record=`, `^200 .+\n`, "200 ", "want the records"},
		{`GET .*/records\?record=`, `^410`, "200", "want status 410"},
		{`POST .*/records$`, `^403`, "200", "want status 403"},
		{`POST .*/records$`, `^412`, "204", "want status 412"},
		{`PUT .*/records-fork/\d*[13579]$`, `^201`, "410", "during a trim"},
		{`POST .*/sequenced$`, `^409`, "204", "want status 409"},
		{`GET .*/sequenced-fork/`, `\]`, ",0]", "want the numbers below"},
		{`GET .*/pipelined/`, `^200 (.*#0"\n)(.*#1"\n)`, "200 $2$1", "append 1 ends at"},
		{`GET .*/regenerated/`, `#9"`, `#1"`, "a regenerated answer is not"},
		{`POST .*/rivals/`, `^200`, "403", "is stored, but was refused"},
		{`GET .*/awareness/document\?offset`, `^200 `, "200 1\n", "awareness has changed its document"},
		{request: `GET .*live=sse.*&awareness=`, violation: "the awareness reader"},
		{`GET .*/agents-\d+/log\?`, `"offset":"0`, `"offset":"1`, "the messages are"},
		{`GET .*/editors-\d+/stream/doc\?.*-1$`, `(?s)^200 .*`, "200 ", "the reader has"},
		{`GET .*/curated-\d+/state\?`, `"key":"`, `"key":"x`, "the rows are"},
		{`GET .*/account-\d+/0\?`, `^200 0`, "200 1", "want the content"},
		{`GET .*/hauled/.*max_bytes`, `^200 0`, "200 ", "bytes and the offset"},
		{`GET .*/steward-.*/log\?`, `^200 (.|\n){100}`, "200 ", "its settings justify only"},
		{`HEAD .*/steward-.*/\d*[13579]$`, `Stream-Ttl: 1`, "2", "has the TTL"},
		{`GET .*/dated/`, `^404`, "200", "want status 404"},
		{`GET .*/account-\d+$`, `"appends_total":`, `"appends_total":1`, "the usage is"},
		{`PUT .*/account-\d+/8$`, `^429`, "201", "reached max_streams"},
		{`POST .*/account-\d*[02468]/0$`, `^200`, "429", "the bucket uses"},
		{`GET .*/subscriptions/`, `"acked_offset":"0`, `"acked_offset":"1`, "the link is"},
		{`POST .*/claim$`, `"generation":\d*[05],`, `"generation":1,`, "was claimed before"},
		{`POST .*/release$`, `(?s)^409.*`, "204 ", "want the refusal of an old lease"},
		{`GET .*/streams\?limit`, `"lasting/2"`, `"lasting/0"`, "lists"},
		{`HEAD .*/lasting/0$`, `^200`, "503", "unavailable"},
		{request: `GET .*/watched/\d+\?live=sse`, violation: "stalled"},
		{request: `POST .*/streams\?live=sse`, violation: "the followers of many streams are behind"},
	}
}

// liar is a transport that tells all lies.
type liar struct{ http.RoundTripper }

// Connect implements wire.Connector.
func (l liar) Connect(ctx context.Context, address string) (net.Conn, error) {
	return l.RoundTripper.(*http.Transport).DialContext(ctx, "tcp", address)
}

func (l liar) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := l.RoundTripper.RoundTrip(request)
	for _, lie := range lies() {
		if matches, _ := regexp.MatchString(lie.request, request.Method+" "+request.URL.String()); err != nil || !matches {
			continue
		}
		if lie.from == "" {
			response.Body = withoutEvents{response.Body}
			continue
		}
		if name, from, inHeader := strings.Cut(lie.from, ": "); inHeader {
			response.Header.Set(name, strings.Replace(response.Header.Get(name), from, lie.to, 1))
			continue
		}
		body, _ := io.ReadAll(response.Body) // a short body is one more lie
		response.Body.Close()
		told := regexp.MustCompile(lie.from).ReplaceAll(fmt.Appendf(nil, "%d %s", response.StatusCode, body), []byte(lie.to))
		_, err = fmt.Sscan(string(told[:3]), &response.StatusCode)
		response.Body = io.NopCloser(bytes.NewReader(told[4:]))
	}
	return response, err
}

// withoutEvents passes the heartbeats of a live read on, and drops the events that have data.
type withoutEvents struct{ io.ReadCloser }

func (w withoutEvents) Read(p []byte) (int, error) {
	for {
		if n, err := w.ReadCloser.Read(p); err != nil || !bytes.Contains(p[:n], []byte("event: data")) {
			return n, err
		}
	}
}

// TestWrongAnswersAreReported shows that the checks which the clients make themselves can fail.
// Package linear tests those of the history.
func TestWrongAnswersAreReported(t *testing.T) {
	t.Parallel()
	p := NewPlan(1, 20*time.Minute)
	p.Nodes, p.Edges, p.Config.Groups = 1, 0, 1
	Run(t, p, func(c *Cluster) error {
		if err := c.Start(context.Background()); err != nil {
			return err
		}
		node := wire.Over(c.Nodes()[0].URL(), liar{c.Client().Transport})
		workload := clients.NewWith(clients.Options{Seed: 1, Nodes: []*wire.Client{node}, Quiet: time.Second})
		if err := workload.Prepare(context.Background()); err != nil {
			return err
		}
		workload.Healthy(true)
		missed := lies()
		for end := time.Now().Add(p.Length); len(missed) > 0 && time.Now().Before(end); {
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			workload.Run(ctx)
			cancel()
			_, violations := workload.History()
			reported := strings.Join(violations, "\n")
			missed = slices.DeleteFunc(missed, func(l lie) bool { return strings.Contains(reported, l.violation) })
		}
		if len(missed) > 0 {
			return fmt.Errorf("not reported: %q", missed)
		}
		return nil
	})
}
