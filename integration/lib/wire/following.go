package wire

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
)

// Wanted is a stream in the list of FollowList.
type Wanted struct {
	Stream string `json:"stream_id"`
	Offset string `json:"offset,omitempty"`
}

// Report is an event of a request for many streams. A heartbeat is a Report without an Event.
type Report struct {
	Event    string
	Stream   string `json:"stream_id"`
	Next     string `json:"next_offset"`
	Status   any    // status of a stream, or of an error
	UpToDate bool   `json:"up_to_date"`
	Closed   bool
	Messages []json.RawMessage
	Base64   []byte
}

// Reports are the events of one response.
type Reports struct {
	io.Closer
	lines *bufio.Scanner
}

// FollowList follows streams below Root in one request.
func (c *Client) FollowList(ctx context.Context, streams []Wanted, fields ...Field) (*Reports, error) {
	body, err := json.Marshal(map[string]any{"streams": streams})
	if err != nil {
		return nil, err
	}
	return reportsOf(c.send(ctx, http.MethodPost, "__ds/streams?live=sse", body, append(fields, Type("application/json"))))
}

// FollowPrefix follows the streams below Root that have a prefix.
func (c *Client) FollowPrefix(ctx context.Context, prefix string, fields ...Field) (*Reports, error) {
	return reportsOf(c.send(ctx, http.MethodGet, "__ds/streams?live=sse&prefix="+url.QueryEscape(prefix), nil, fields))
}

func reportsOf(response *http.Response, err error) (*Reports, error) {
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		defer response.Body.Close()
		return nil, fmt.Errorf("follow: status %d", response.StatusCode)
	}
	lines := bufio.NewScanner(response.Body)
	lines.Buffer(nil, 64<<20)
	return &Reports{response.Body, lines}, nil
}

// Next returns the next event or heartbeat, and io.EOF at the end of the response.
func (r *Reports) Next() (report Report, err error) {
	var data []byte
	for r.lines.Scan() {
		switch field, value, _ := bytes.Cut(r.lines.Bytes(), []byte(":")); string(field) {
		case "event":
			report.Event = string(bytes.TrimSpace(value))
		case "data":
			data = bytes.Clone(value)
		case "":
			if data != nil {
				err = json.Unmarshal(data, &report)
			}
			return report, err
		}
	}
	return Report{}, cmp.Or(r.lines.Err(), io.EOF)
}
