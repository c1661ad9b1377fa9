package lambda_test

import (
	"bufio"
	"io"
	"net/http"
	"strings"
)

// passesEventsUncompressed reads through the function's URL as a browser does, from a node with
// --compress-sse. Lambda would decompress a response, so the function must not ask for gzip. Each
// message is appended only after the one before has arrived, so none may be held back.
func passesEventsUncompressed(c client, f *function, node string) {
	const path = "/v1/stream/events"
	c.put(node, "events", "application/json", nil)
	read, err := http.NewRequestWithContext(c.Context(), "GET", f.url+path+"?offset=-1&live=sse", nil)
	if err != nil {
		c.Fatal(err)
	}
	read.Header = http.Header{"Authorization": {"Bearer " + c.token}, "User-Agent": {"Mozilla/5.0"}, "Accept-Encoding": {"gzip"}}
	response, err := http.DefaultTransport.RoundTrip(read)
	if err != nil {
		c.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK || response.Header.Get("Content-Encoding") != "" {
		c.Fatalf("want uncompressed events, got %s, %v", response.Status, response.Header)
	}
	events := bufio.NewReader(response.Body)
	for _, message := range []string{"1", `"` + strings.Repeat("long", 2000) + `"`, "3"} {
		c.expect(node, request{method: "POST", target: path, body: message, header: []string{"Content-Type", "application/json"}}, http.StatusNoContent)
		for line := ""; line != "data:["+message+"]\n"; {
			if line, err = events.ReadString('\n'); err != nil {
				c.Fatalf("the events end before %.20s: %v", message, err)
			}
		}
	}
	c.expect(node, request{method: "POST", target: path, header: []string{"Stream-Closed", "true"}}, http.StatusNoContent)
	if rest, err := io.ReadAll(events); err != nil || !strings.Contains(string(rest), "streamClosed") {
		c.Errorf("want the events to end with the stream, got %q, %v", rest, err)
	}
}
