package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

const (
	subscription = "__ds/subscriptions/workers"
	jsonBody     = "Content-Type: application/json\r\n"
)

// doJob returns when a worker has claimed and acknowledged a new stream.
func doJob(c *client) error {
	defer c.close()
	path := "runs/" + uuid()
	if _, _, err := c.do("PUT", path, plainText+"Stream-Closed: true\r\n", "a job"); err != nil {
		return err
	}
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		if done, err := work(c, path); done || err != nil {
			return err
		}
	}
	return fmt.Errorf("no claim had %s", path)
}

// work acknowledges all streams of one claim, and reports whether the path was among them.
func work(c *client, path string) (found bool, err error) {
	r, body, err := c.do("POST", subscription+"/claim", jsonBody, `{"worker":"bench"}`)
	if r != nil && r.StatusCode == http.StatusConflict {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	var claim struct {
		WakeID     string `json:"wake_id"`
		Generation uint64
		Token      string
		Streams    []struct {
			Path string
			Tail string `json:"tail_offset"`
		}
	}
	if err := json.Unmarshal(body, &claim); err != nil {
		return false, err
	}
	acks := []map[string]string{}
	for _, s := range claim.Streams {
		acks = append(acks, map[string]string{"stream": s.Path, "offset": s.Tail})
		found = found || s.Path == path
	}
	body, err = json.Marshal(map[string]any{"wake_id": claim.WakeID, "generation": claim.Generation, "acks": acks, "done": true})
	if err != nil {
		return false, err
	}
	_, _, err = c.do("POST", subscription+"/ack", jsonBody+"Authorization: Bearer "+claim.Token+"\r\n", string(body))
	return found, err
}
