package server

import (
	"bytes"
	"net/http"
	"strings"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/integration/lib/wire"
)

// edgeReader reads a stream through an edge.
type edgeReader struct {
	t      *testing.T
	edge   running
	client wire.Patient
}

// read returns how many queries the nodes got for it.
func (r *edgeReader) read(name, options string, want []byte) (asked uint64) {
	r.t.Helper()
	before := r.edge.node.ClusterStats().Plans.Queries
	reply, err := r.client.Read(r.t.Context(), name, wire.Start+options)
	if err != nil || reply.Status != http.StatusOK || !bytes.Equal(reply.Body, want) {
		r.t.Fatalf("%s%s: %d of %d bytes, %v, %v", name, options, len(reply.Body), len(want), reply.Status, err)
	}
	return uint64(r.edge.node.ClusterStats().Plans.Queries - before)
}

// untilDirect reads until the nodes are not asked. Before, the store may not have the stream, and
// the edge may have missed deletions.
func (r *edgeReader) untilDirect(name, options string, want []byte) {
	r.t.Helper()
	for end := time.Now().Add(stepTimeout); r.read(name, options, want) > 0; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			r.t.Fatalf("%s: the nodes are asked again and again", name)
		}
	}
}

// attribute replaces a stream's attributes at one server, and reads them at another.
func attribute(t *testing.T, at running, name, attributes string, elsewhere running) {
	t.Helper()
	send := func(method string, server running, body string) string {
		request, err := http.NewRequestWithContext(t.Context(), method, server.url+"__ds/attrs/"+name, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Content-Type", "application/json")
		answer, err := wire.Send(request)
		if err != nil || !answer.OK() {
			t.Fatalf("%s attributes: %v, %v", method, answer, err)
		}
		return string(answer.Body)
	}
	send(http.MethodPut, at, attributes)
	if got := send(http.MethodGet, elsewhere, ""); got != attributes {
		t.Errorf("the attributes of %s are %s, want %s", name, got, attributes)
	}
}

// TestAnEdgeReadsWithoutNodes reads a closed stream, and a part of an open one. A client of the
// edge deletes the closed one, and it is gone at once. Then all nodes end.
func TestAnEdgeReadsWithoutNodes(t *testing.T) {
	t.Parallel()
	shared := inS3(t)
	often := func(_ int, s *Server) { s.heartbeat = time.Second / 2 }
	nodes := runTuned(t, often, trio(t, func() config.Config {
		k := plain(t)
		k.Cold.Store, k.Cold.Interval = shared, time.Second
		return k
	})...)
	k := edgeOf(nodes)
	k.Cold.Store = shared
	edge := runTuned(t, often, k)[0]
	r := &edgeReader{t, edge, clientOf(edge)}
	content := bytes.Repeat([]byte("closed "), 20_000)
	for name, fields := range map[string][]wire.Field{"closed": {wire.Closing()}, "deleted": {wire.Closing()}, "open": nil} {
		if reply, err := r.client.Create(t.Context(), name, content, fields...); err != nil || !reply.OK() {
			t.Fatal(reply, err)
		}
	}
	r.untilDirect("closed", "", content)
	// The object store has the stream without these attributes.
	attribute(t, nodes[1], "closed", `{"title":"by a node"}`, edge)
	attribute(t, edge, "closed", `{"title":"by the edge"}`, nodes[1])
	r.untilDirect("deleted", "", content)
	r.untilDirect("open", "&max_bytes=1000", content[:1000])
	if r.read("open", "", content) == 0 {
		t.Error("no node was asked for the tail of an open stream")
	}
	if reply, err := r.client.Delete(t.Context(), "deleted"); err != nil || !reply.OK() {
		t.Fatal(reply, err)
	}
	if reply, err := r.client.Read(t.Context(), "deleted", wire.Start); err != nil || reply.Status != http.StatusNotFound {
		t.Errorf("the deleted stream: %v, %v", reply, err)
	}
	for _, node := range nodes {
		node.end()
	}
	r.read("closed", "", content)
	r.read("open", "&max_bytes=1000", content[:1000])
}
