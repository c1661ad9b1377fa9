package contract

import (
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// check compares the end of a call with the table.
func (c *trial) check(d driver, got result) {
	if c.Want.Waits {
		return
	}
	c.checkError(got.Error)
	if c.t.Failed() {
		return
	}
	c.checkData(got)
	c.checkRequests()
	c.awaitWarning(d)
	if strings.Contains(d.warnings(), token) {
		c.t.Error("a warning shows the token")
	}
}

func (c *trial) checkError(got *failure) {
	t, want := c.t, c.Want
	if (got != nil) != want.Fails {
		t.Fatalf("the call's error is %+v, want a failure: %v", got, want.Fails)
	}
	switch {
	case got == nil:
	case got.Foreign:
		t.Errorf("the error of a library has escaped: %s", got.Text)
	case strings.Contains(got.Text, token):
		t.Errorf("the error shows the token: %s", got.Text)
	case got.Status != want.Status:
		t.Errorf("the error has status %d, want %d: %s", got.Status, want.Status, got.Text)
	case want.Code != "" && got.Code != nil && *got.Code != want.Code:
		t.Errorf("the error has code %q, want %q: %s", *got.Code, want.Code, got.Text)
	case want.UnknownOutcome && !got.UnknownOutcome:
		t.Errorf("the error does not say that the outcome is unknown: %s", got.Text)
	case !regexp.MustCompile(c.expand(want.Error)).MatchString(got.Text):
		t.Errorf("the error does not match %q: %s", c.expand(want.Error), got.Text)
	}
}

func (c *trial) checkData(got result) {
	switch c.call {
	case "read", "follow":
		c.checkMessages("delivered", slices.Concat(got.Batches...))
		c.checkBatches(got.Batches)
	case "read-record", "last":
		c.checkMessages("delivered", slices.Concat(got.Batches...))
		c.checkNumbers(got)
		c.checkBatches(got.Batches)
	case "delete":
		if c.Want.Fails {
			return
		}
		if got.Existed != c.exists() {
			c.t.Errorf("delete has returned %v, want %v", got.Existed, c.exists())
		}
		if reply, err := c.direct.Head(c.t.Context(), c.name()); err != nil || reply.Status != http.StatusNotFound {
			c.t.Errorf("after delete, HEAD got %v, %v", reply, err)
		}
	case "list":
		if names := slices.Concat(got.Batches...); !c.Want.Fails && !slices.Equal(names, []string{c.stream}) {
			c.t.Errorf("the listing has %q, want only %q", names, c.stream)
		}
	case "head":
	case "create", "close":
		if c.Want.Fails || c.Want.Expired {
			return
		}
		if closed := c.succeed(c.direct.Head(c.t.Context(), c.name())).Closed(); closed != (c.call == "close") {
			c.t.Errorf("after %s, Stream-Closed is %v", c.call, closed)
		}
	default:
		var stored []string
		if err := json.Unmarshal(c.succeed(c.direct.Read(c.t.Context(), c.name(), "-1")).Body, &stored); err != nil {
			c.t.Fatal(err)
		}
		c.checkMessages("stored", stored)
	}
}

// checkMessages requires all messages once and in order. After a failure, a prefix is enough.
func (c *trial) checkMessages(verb string, got []string) {
	want := c.messages
	if c.Want.Fails {
		want = want[:min(len(got), len(want))]
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("%d messages were %s, want %d in order; they begin with %.30q, want %.30q",
			len(got), verb, len(want), got[:min(len(got), 5)], want[:min(len(want), 5)])
	}
}

func (c *trial) checkNumbers(got result) {
	var want []int
	next := skipped
	for _, batch := range got.Batches {
		want, next = append(want, next), next+len(batch)
	}
	if !slices.Equal(got.Numbers, want) {
		c.t.Errorf("the batches begin at the numbers %v, want %v", got.Numbers, want)
	}
}

func (c *trial) checkBatches(batches [][]string) {
	batches = slices.DeleteFunc(batches, func(batch []string) bool { return len(batch) == 0 })
	if c.Want.Batches > 0 && len(batches) != c.Want.Batches {
		c.t.Errorf("the messages came in %d batches, want %d", len(batches), c.Want.Batches)
	}
	for _, batch := range batches {
		if size := len(strings.Join(batch, "")); c.Want.MaxBatchBytes > 0 && size > c.Want.MaxBatchBytes {
			c.t.Fatalf("a batch has %d bytes, want at most %d", size, c.Want.MaxBatchBytes)
		}
	}
}

func (c *trial) checkRequests() {
	requests, connections := c.proxy.counts()
	if want := c.Want.Requests; want != nil && requests != *want {
		c.t.Errorf("the proxy got %d requests, want %d", requests, *want)
	}
	if requests < min(len(c.Faults), 1) || requests < len(c.Faults) && !c.Repeat {
		c.t.Errorf("the proxy got %d requests, so some of the faults %q did not occur", requests, c.Faults)
	}
	if limit := c.Want.MaxWriteConnections; limit > 0 && connections > limit {
		c.t.Errorf("%d appends used %d connections, want at most %d", requests, connections, limit)
	}
	if c.Link.BreakAfter > 0 && c.proxy.listener.Broken() == 0 {
		c.t.Error("no connection broke")
	}
}
