package matrix

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"strings"
)

// listed stands for a stream in the outcome of a listing.
const listed = "listed"

// request is what a client sends, without its credential.
type request struct {
	method, target, body string
	headers              []string // pairs of name and value
}

// client sends requests to one server with one credential. It follows no redirect by itself.
type client struct {
	transport *http.Transport
	server    string
	pass      pass
}

// response is a response whose body has been decoded.
type response struct {
	status   int
	header   http.Header
	messages []string
	problem  string // the body of a refusal
}

func (c client) do(ctx context.Context, r request) (*response, error) {
	url := c.server + r.target
	switch {
	case c.pass.inURL == "":
	case strings.Contains(url, "?"):
		url += "&token=" + c.pass.inURL
	default:
		url += "?token=" + c.pass.inURL
	}
	return c.send(ctx, url, r)
}

// send sends a request to a URL as it is.
func (c client) send(ctx context.Context, url string, r request) (*response, error) {
	out, err := http.NewRequestWithContext(ctx, r.method, url, strings.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	if r.method != "GET" && r.method != "HEAD" && r.method != "DELETE" {
		out.Header.Set("Content-Type", "application/json")
	}
	if c.pass.bearer != "" {
		out.Header.Set("Authorization", "Bearer "+c.pass.bearer)
	}
	for i := 0; i < len(r.headers); i += 2 {
		out.Header.Set(r.headers[i], r.headers[i+1])
	}
	in, err := c.transport.RoundTrip(out)
	if err != nil {
		return nil, err
	}
	defer in.Body.Close()
	got := &response{status: in.StatusCode, header: in.Header}
	if in.StatusCode != http.StatusOK {
		body, err := io.ReadAll(in.Body)
		got.problem = string(body)
		return got, err
	}
	got.messages, err = decode(in)
	return got, err
}

// must sends a request that has to succeed.
func (c client) must(ctx context.Context, r request) (*response, error) {
	got, err := c.do(ctx, r)
	if err == nil && got.status/100 != 2 {
		err = fmt.Errorf("%s %s: %d %s", r.method, r.target, got.status, got.problem)
	}
	return got, err
}

// link returns the URL that a response refers to, or "".
func (r *response) link() string {
	link, _, _ := strings.Cut(strings.TrimPrefix(r.header.Get("Link"), "<"), ">")
	return link + r.header.Get("Location")
}

// decode returns the messages of a successful response, whatever its encoding.
func decode(r *http.Response) ([]string, error) {
	// Some responses have no body.
	kind, parameters, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	switch kind {
	case "text/event-stream":
		return decodeEvents(r.Body)
	case "multipart/mixed":
		return decodeParts(multipart.NewReader(r.Body, parameters["boundary"]))
	}
	body, err := io.ReadAll(r.Body)
	text := strings.TrimSpace(string(body))
	switch {
	case err != nil || text == "":
		return nil, err
	case kind == "application/x-ndjson":
		return strings.Split(text, "\n"), nil
	case r.Request.Method == "POST":
		return decodeStatuses(body)
	case strings.HasSuffix(r.Request.URL.Path, "/streams"):
		return decodeListing(body)
	case text[0] == '[':
		return decodeArray(body)
	}
	return []string{text}, nil
}

func decodeArray(body []byte) (messages []string, err error) {
	var values []json.RawMessage
	err = json.Unmarshal(body, &values)
	for _, value := range values {
		messages = append(messages, string(value))
	}
	return messages, err
}

// decodeStatuses returns the status of each append of a batch or a transaction.
func decodeStatuses(body []byte) (statuses []string, err error) {
	var answers []struct{ Status int }
	err = json.Unmarshal(body, &answers)
	for _, answer := range answers {
		statuses = append(statuses, fmt.Sprint(answer.Status))
	}
	return statuses, err
}

func decodeListing(body []byte) (streams []string, err error) {
	var list struct{ Streams []struct{} }
	err = json.Unmarshal(body, &list)
	for range list.Streams {
		streams = append(streams, listed)
	}
	return streams, err
}

func decodeParts(parts *multipart.Reader) (messages []string, err error) {
	for {
		part, err := parts.NextPart()
		if err == io.EOF {
			return messages, nil
		}
		if err != nil {
			return nil, err
		}
		body, err := io.ReadAll(part)
		if err != nil {
			return nil, err
		}
		messages = append(messages, strings.TrimSpace(string(body)))
	}
}

// decodeEvents reads server-sent events until the reader has caught up.
func decodeEvents(body io.Reader) (messages []string, err error) {
	lines := bufio.NewScanner(body)
	for lines.Scan() {
		data, _ := strings.CutPrefix(lines.Text(), "data:")
		if strings.Contains(data, `"upToDate":true`) || strings.Contains(data, `"streamClosed":true`) {
			return messages, nil
		}
		if strings.HasPrefix(data, "[") {
			more, err := decodeArray([]byte(data))
			if err != nil {
				return nil, err
			}
			messages = append(messages, more...)
		}
	}
	return nil, errors.Join(errors.New("the events ended before the tail"), lines.Err())
}
