package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi/access/tokenfile"
	edgeserver "ursula/edge/server"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// nodeAndEdge runs a node and an edge whose live reads do not end by themselves.
func nodeAndEdge(t *testing.T, access config.Access) []running {
	node := plain(t)
	node.Access, node.LongPollTimeout, node.SSERotate = access, time.Hour, time.Hour
	run(t, node)[0].end() // a cluster begins with a node that was alone
	node.Cluster.NodeID, node.Cluster.Listen = "1", harness.Address(t, "127.0.0.1")
	servers := run(t, node)
	edge := edgeOf(servers)
	edge.Access, edge.LongPollTimeout, edge.SSERotate = access, time.Hour, time.Hour
	return append(servers, run(t, edge)...)
}

// clientOfVersion returns a client that speaks HTTP/1.1, or HTTP/2 on one connection.
func clientOfVersion(t *testing.T, version int) *http.Client {
	transport := &http.Transport{Protocols: new(http.Protocols), HTTP2: &http.HTTP2Config{StrictMaxConcurrentRequests: true}}
	transport.Protocols.SetHTTP1(version == 1)
	transport.Protocols.SetUnencryptedHTTP2(version == 2)
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

func TestRevocationsEndLiveReadsEverywhere(t *testing.T) {
	t.Parallel()
	entry := func(subject string) (token, text string) {
		token, hash := tokenfile.New()
		return token, fmt.Sprintf("[[token]]\nsubject = %q\nsha256 = %q\n", subject, hash)
	}
	owner, kept := entry("owner")
	guest, deleted := entry("guest")
	tokens := write(t, "tokens", kept+deleted)
	servers := nodeAndEdge(t, config.Access{Auth: config.AuthTokens, Tokens: tokens})
	expect := func(s running, want int, method, path, body, credential string) {
		t.Helper()
		await(t, func() (bool, string) {
			got, text := exchange(t, s.request(t, method, strings.TrimSuffix(s.url, "/v1/stream/")+path, body), credential, false)
			return got == want, fmt.Sprintf("%s %s: %d, want %d: %s", method, path, got, want, text)
		})
	}
	expect(servers[0], 201, "PUT", "/v1/stream/a", "x", owner)
	expect(servers[0], 201, "PUT", "/docs", "", owner)
	expect(servers[0], 201, "PUT", "/docs/a", "x", owner)
	expect(servers[0], 200, "PATCH", "/docs", `{"public_read":true}`, owner)

	ended := make(chan error, 32)
	for _, s := range servers {
		expect(s, 200, "GET", "/docs/a", "", "")
		for version := 1; version <= 2; version++ {
			client := clientOfVersion(t, version)
			for _, path := range []string{"/docs/a?", "/v1/stream/a?token=" + guest + "&", "/v1/stream/a?token=" + owner + "&"} {
				for _, mode := range []string{"sse", "long-poll"} {
					r := s.request(t, "GET", strings.TrimSuffix(s.url, "/v1/stream/")+path+"offset=now&live="+mode, "")
					go func() { ended <- readToEnd(client, r) }()
				}
			}
		}
	}
	awaitReaders := func(want int) {
		await(t, func() (bool, string) {
			node, edge := servers[0].handler.LiveReaders(), servers[1].handler.LiveReaders()
			return node == want && edge == want, fmt.Sprintf("%d and %d live readers, want %d", node, edge, want)
		})
	}
	awaitReaders(12)
	expect(servers[0], 200, "PATCH", "/docs", `{"public_read":null}`, owner)
	if err := os.Rename(write(t, "tokens", kept), tokens); err != nil {
		t.Fatal(err)
	}
	awaitReaders(4) // the owner's
	for range 16 {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

// The process outlives these servers, as that of an edge does when its cluster is restored.
func TestAServerThatFailsEndsItsLiveReads(t *testing.T) {
	t.Parallel()
	member := nodeAndEdge(t, config.Default().Access)[:1]
	for cause, c := range map[error]config.Config{errors.New("the disk has failed"): plain(t), edgeserver.SuccessorError{}: edgeOf(member)} {
		c.LongPollTimeout, c.SSERotate = time.Hour, time.Hour
		s := running{Server: newTestServer(c, slog.New(slog.DiscardHandler))}
		greeted, ended := make(greeting, 1), make(chan error, 1)
		go func() { ended <- s.run(context.Background(), greeted) }()
		select {
		case s.url = <-greeted:
		case err := <-ended:
			t.Fatal(err)
		}
		if reply, err := clientOf(s).Create(t.Context(), "a", nil); err != nil || !reply.OK() {
			t.Fatal(reply, err)
		}
		reads := []struct{ method, target, body string }{
			{"GET", "a?offset=now&live=sse", ""}, {"GET", "a?awareness=default&offset=now&live=sse", ""},
			{"GET", "a?offset=now&live=long-poll", ""}, {"GET", "a?awareness=default&offset=now&live=long-poll", ""},
			{"GET", "__ds/streams?live=sse", ""}, {"POST", "__ds/streams?live=sse", `{"streams":[{"stream_id":"a"}]}`},
		}
		var readers sync.WaitGroup
		for version := 1; version <= 2; version++ {
			client := clientOfVersion(t, version)
			for _, read := range reads {
				r := s.request(t, read.method, s.url+read.target, read.body)
				r.Header.Set("Content-Type", "application/json")
				readers.Go(func() { _ = readToEnd(client, r) }) // it may be cut off
			}
		}
		awaitReaders := func(want int) {
			await(t, func() (bool, string) {
				got := s.handler.LiveReaders()
				return got == want, fmt.Sprintf("%v: %d live readers, want %d", cause, got, want)
			})
		}
		awaitReaders(2 * len(reads))
		s.fail(cause)
		if err := <-ended; !errors.Is(err, cause) || !s.state.Stopping() {
			t.Errorf("%v: it ended with %v; stopping: %t", cause, err, s.state.Stopping())
		}
		awaitReaders(0)
		readers.Wait()
	}
}

func readToEnd(client *http.Client, r *http.Request) error {
	answer, err := client.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode > http.StatusNoContent {
		return fmt.Errorf("%s: %s", r.URL.Path, answer.Status)
	}
	_, err = io.Copy(io.Discard, answer.Body)
	return err
}

func TestLiveReadsLeaveHTTP2StreamsForWrites(t *testing.T) {
	testtier.Large(t)
	t.Parallel()
	for i, s := range nodeAndEdge(t, config.Default().Access) {
		client, url := clientOfVersion(t, 2), fmt.Sprint(s.url, i)
		send := func(method, url, body string) *http.Response {
			answer, err := client.Do(s.request(t, method, url, body))
			if err != nil {
				t.Fatal(err)
			}
			return answer
		}
		await(t, func() (bool, string) {
			answer := send("PUT", url, "")
			return answer.Body.Close() == nil && answer.StatusCode <= http.StatusCreated, answer.Status
		})
		for range 1800 {
			if answer := send("GET", url+"?offset=now&live=sse", ""); answer.StatusCode != http.StatusOK {
				t.Fatal(answer.Status)
			}
		}
		refused := send("GET", url+"?offset=now&live=long-poll", "")
		if text, _ := io.ReadAll(refused.Body); refused.StatusCode != http.StatusTooManyRequests || !strings.Contains(string(text), "1800 live reads") {
			t.Errorf("one more live read: %s %s", refused.Status, text)
		}
		if answer := send("POST", url, "x"); answer.StatusCode != http.StatusNoContent {
			t.Errorf("a write: %s", answer.Status)
		}
	}
}
