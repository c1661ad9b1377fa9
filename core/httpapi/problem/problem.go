// Package problem writes error responses. The body of each is an RFC 9457 problem document. The
// package also sets the headers that all error responses share. Each API has a Table, which maps
// its Go errors to statuses and error codes. A Tally counts the responses by their code, for the
// operator.
package problem

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"strconv"
)

// TypePrefix is the start of the "type" URI in a problem document. The rest of the URI is
// Problem.Code.
const TypePrefix = "urn:ursula:problem:"

// Problem describes one error response.
//   - Status is the HTTP status code.
//   - Code is the error's stable, machine-readable name, such as "stream-closed". It may be empty.
//   - Detail is a sentence that describes what went wrong in this request. It may be empty.
//   - Extra holds additional fields for the JSON document. They cannot replace the standard fields.
type Problem struct {
	Status int
	Detail string
	Code   string
	Extra  map[string]any
}

// Write responds with p, and ignores write errors. It keeps the headers that the caller has set,
// except those that describe a body. It replaces Content-Type, Content-Length and Cache-Control,
// and removes ETag, so that no cache mistakes the error for the resource. A 412 response keeps its
// ETag, to tell the client the resource's current tag.
func Write(w http.ResponseWriter, p Problem) { write(w, errors.New(p.Detail), p) }

func write(w http.ResponseWriter, cause error, p Problem) {
	Report(w, Refusal{p.Status, p.Code, cause})
	body := p.encode()
	h := w.Header()
	if p.Status != http.StatusPreconditionFailed {
		h.Del("Etag")
	}
	h.Set("Content-Type", "application/problem+json")
	h.Set("Content-Length", strconv.Itoa(len(body)))
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cross-Origin-Resource-Policy", "cross-origin")
	w.WriteHeader(p.Status)
	_, _ = w.Write(body)
}

// Response returns a complete HTTP/1.1 response with p, for a connection that no http.Server
// handles. The caller closes the connection after it.
func (p Problem) Response(header http.Header) []byte {
	body := p.encode()
	header = header.Clone()
	header.Set("Content-Type", "application/problem+json")
	header.Set("Cache-Control", "no-store")
	var response bytes.Buffer
	_ = (&http.Response{ // a Buffer never fails
		StatusCode: p.Status, ProtoMajor: 1, ProtoMinor: 1, Header: header, Close: true,
		ContentLength: int64(len(body)), Body: io.NopCloser(bytes.NewReader(body)),
	}).Write(&response)
	return response.Bytes()
}

// encode returns the document. Keys are sorted, so equal problems have identical encodings. If a
// value in Extra cannot be encoded as JSON, all of Extra is omitted.
func (p Problem) encode() []byte {
	document := make(map[string]any, 6)
	maps.Copy(document, p.Extra)
	document["status"], document["title"], document["type"] = p.Status, http.StatusText(p.Status), "about:blank"
	if p.Detail != "" {
		document["detail"] = p.Detail
	}
	if p.Code != "" {
		document["code"], document["type"] = p.Code, TypePrefix+p.Code
	}
	body, err := json.Marshal(document)
	if err != nil {
		p.Extra = nil
		return p.encode()
	}
	return append(body, '\n')
}
