package matrix

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"net/http"
)

const (
	added        = `{"added":true}`
	snapshotBody = `{"state":"folded"}`
	newTitle     = "renamed"
)

// operation is one kind of request, and its effect on the model.
type operation struct {
	name          string
	needs         []need
	request       func(*fixture) request
	model         func(*stream) outcome
	affinityOnly  bool
	withoutStream bool // the model is also asked if the stream does not exist
}

func on(r right) []need { return []need{{r, itself}} }

// get returns a read of the stream with a query.
func get(query string) func(*fixture) request {
	return func(f *fixture) request { return request{method: "GET", target: f.path() + "?" + query} }
}

// send returns a request to the stream itself. Headers are pairs of name and value.
func send(method, body string, headers ...string) func(*fixture) request {
	return func(f *fixture) request {
		return request{method: method, target: f.path(), body: body, headers: headers}
	}
}

// extension returns a request to an extension of the stream, at the offset of a record if that is
// not 0.
func extension(method, name string, record int, body string) func(*fixture) request {
	return func(f *fixture) request {
		at := ""
		if record > 0 {
			at = f.offsets[record]
		}
		return request{method: method, target: f.extension(name, at), body: body}
	}
}

func reads() []*operation {
	read := func(name string, request func(*fixture) request, model func(*stream) outcome) *operation {
		return &operation{name: name, needs: on(mayRead), request: request, model: model}
	}
	return []*operation{
		read("head", send("HEAD", ""), func(s *stream) outcome { return outcome{Status: http.StatusOK, Retained: s.first > 0} }),
		read("read", get("offset=-1"), (*stream).readAll),
		read("long-poll", get("offset=-1&live=long-poll"), (*stream).readAll),
		read("SSE", get("offset=-1&live=sse"), (*stream).readAll),
		read("read one message", get("offset=-1&max_bytes=1"), func(s *stream) outcome {
			all := s.readAll()
			all.Messages = all.Messages[:min(1, len(all.Messages))]
			return all
		}),
		read("read at an offset", func(f *fixture) request { return get("offset=" + f.offsets[1])(f) },
			func(s *stream) outcome { return s.readFrom(1) }),
		read("read at a record", get("record=0"), func(s *stream) outcome { return s.readFrom(0) }),
		read("read the last records", get("tail_records=2"),
			func(s *stream) outcome { return s.readFrom(max(s.first, len(s.messages)-2)) }),
		read("bootstrap", extension("GET", "bootstrap", 0, ""), (*stream).bootstrap),
		read("read the snapshot", extension("GET", "snapshot", 0, ""), func(s *stream) outcome {
			if s.snapshot == 0 {
				return status(http.StatusNotFound)
			}
			return outcome{Status: http.StatusTemporaryRedirect, Linked: new(content(snapshotBody))}
		}),
		read("read attributes", extension("GET", "attrs", 0, ""), func(s *stream) outcome { return content(attributes(s.title)) }),
		{name: "list", needs: on(mayList), withoutStream: true,
			request: func(f *fixture) request { return request{method: "GET", target: f.listing()} },
			model: func(s *stream) outcome {
				if !s.exists {
					return content()
				}
				return content(listed)
			}},
	}
}

func attributes(title string) string {
	if title == "" {
		return "{}"
	}
	return fmt.Sprintf(`{"title":%q}`, title)
}

func appends() []*operation {
	appendOne := func(s *stream) outcome { return s.append(http.StatusNoContent, added) }
	frame := string(binary.BigEndian.AppendUint32(nil, uint32(len(added)))) + added
	return []*operation{
		{name: "append", needs: on(mayAppend), request: send("POST", added), model: appendOne},
		{name: "append as a producer", needs: on(mayAppend),
			request: send("POST", added, "Producer-Id", "p", "Producer-Epoch", "0", "Producer-Seq", "0"),
			model:   func(s *stream) outcome { return s.append(http.StatusOK, added) }},
		{name: "append if the ETag matches", needs: on(mayAppend), model: appendOne,
			request: func(f *fixture) request { return send("POST", added, "If-Match", f.etag)(f) }},
		{name: "append if another ETag matches", needs: on(mayAppend), request: send("POST", added, "If-Match", `"wrong"`),
			model: func(s *stream) outcome {
				if s.closed {
					return status(http.StatusConflict)
				}
				return status(http.StatusPreconditionFailed)
			}},
		{name: "append a batch", needs: on(mayAppend), request: extension("POST", "append-batch", 0, frame+frame),
			model: func(s *stream) outcome {
				if result := s.append(http.StatusOK, added, added); result.Status != http.StatusOK {
					return result
				}
				return content("204", "204") // each frame has a status of its own
			}},
		{name: "transaction", needs: []need{{mayAppend, itsKey}, {mayAppend, itself}}, affinityOnly: true,
			request: func(f *fixture) request { return transaction(f, f.name) }, model: transact(1)},
		{name: "transaction with another stream", needs: []need{{mayAppend, itsKey}, {mayAppend, itself}, {mayAppend, elsewhere}},
			affinityOnly: true, request: func(f *fixture) request { return transaction(f, f.name, journal) }, model: transact(2)},
		{name: "close", needs: on(mayAppend), request: send("POST", "", "Stream-Closed", "true"), model: func(s *stream) outcome {
			s.closed = true
			return status(http.StatusNoContent)
		}},
	}
}

// transaction returns a request that appends one message to each of some streams below the
// fixture's affinity key.
func transaction(f *fixture, names ...string) request {
	operations := ""
	for _, name := range names {
		operations += fmt.Sprintf(`,{"stream":%q,"content_type":"application/json","payload_base64":%q}`,
			name, base64.StdEncoding.EncodeToString([]byte(added)))
	}
	return request{method: "POST", target: f.sibling("$transaction").path(), body: `{"operations":[` + operations[1:] + `]}`}
}

func transact(operations int) func(*stream) outcome {
	return func(s *stream) outcome {
		result := s.append(http.StatusOK, added)
		for i := 0; i < operations && result.Status == http.StatusOK; i++ {
			result.Messages = append(result.Messages, fmt.Sprint(http.StatusNoContent))
		}
		return result
	}
}

func changes() []*operation {
	return []*operation{
		{name: "publish a snapshot", needs: on(mayAppend), request: extension("PUT", "snapshot", 3, snapshotBody), model: func(s *stream) outcome {
			s.snapshot = 3
			return status(http.StatusNoContent)
		}},
		{name: "trim", needs: on(mayDelete), request: extension("PUT", "retention", 2, ""), model: func(s *stream) outcome {
			if s.snapshot < 2 {
				return status(http.StatusConflict)
			}
			s.first = 2
			return status(http.StatusNoContent)
		}},
		{name: "replace attributes", needs: on(mayCreate), request: extension("PUT", "attrs", 0, attributes(newTitle)),
			model: func(s *stream) outcome {
				s.title = newTitle
				return status(http.StatusNoContent)
			}},
		{name: "delete", needs: on(mayDelete), request: send("DELETE", ""), model: func(s *stream) outcome {
			*s = stream{}
			return status(http.StatusNoContent)
		}},
		{name: "delete if another ETag matches", needs: on(mayDelete), request: send("DELETE", "", "If-Match", `"wrong"`),
			model: func(*stream) outcome { return status(http.StatusPreconditionFailed) }},
	}
}

func creations() []*operation {
	// create is the model of a PUT with other settings than any existing stream has.
	create := func(s *stream) outcome {
		if s.exists || s.pinned {
			return status(http.StatusConflict)
		}
		*s = stream{exists: true, messages: []string{added}, title: newTitle}
		return outcome{Status: http.StatusCreated, Linked: new(s.readAll())}
	}
	fork := func(name string, target func(*fixture) place) *operation {
		return &operation{name: name, needs: []need{{mayCreate, elsewhere}, {mayRead, itself}}, withoutStream: true,
			request: func(f *fixture) request {
				return request{method: "PUT", target: target(f).path(), headers: []string{"Stream-Forked-From", f.path()}}
			},
			model: func(s *stream) outcome {
				switch {
				case s.pinned:
					return status(http.StatusConflict)
				case !s.exists:
					return status(http.StatusNotFound)
				}
				return outcome{Status: http.StatusCreated, Linked: new(s.fork().readAll())}
			}}
	}
	return []*operation{
		{name: "create", needs: on(mayCreate), withoutStream: true, model: create,
			request: send("PUT", added, "Stream-Attrs", attributes(newTitle))},
		{name: "create as a producer", needs: on(mayCreate), withoutStream: true, model: create,
			request: send("PUT", added, "Stream-Attrs", attributes(newTitle), "Producer-Id", "p", "Producer-Epoch", "0", "Producer-Seq", "0")},
		{name: "create as a fork of another stream", needs: []need{{mayCreate, itself}, {mayRead, elsewhere}}, withoutStream: true, model: create,
			request: func(f *fixture) request {
				return send("PUT", "", "Stream-Attrs", attributes(newTitle), "Stream-Forked-From", f.sibling(template).path())(f)
			}},
		fork("fork", func(f *fixture) place { return f.sibling(f.site.newName()) }),
		fork("fork into another bucket", func(f *fixture) place { return place{inBucket, copies, f.site.newName()} }),
	}
}
