package httpapi

import (
	"io"
	"net/http"
	"strings"
)

const greeting = `This is Ursula, a server for the Durable Streams Protocol.
Each stream has a URL that begins with ROOT, for example:

  curl -X PUT ROOThello -H 'Content-Type: text/plain' -d 'Hello, stream!'
  curl 'ROOThello?offset=-1'

The protocol: https://github.com/durable-streams/durable-streams
All requests: BASE/v1/openapi.yaml
`

// descriptionPath is that of docs/openapi.yaml.
const descriptionPath = "/v1/openapi.yaml"

// greet serves "/", where it explains where streams are.
func greet(w http.ResponseWriter, r *http.Request) error {
	text := strings.ReplaceAll(greeting, "ROOT", base(r)+Root)
	return document(w, r, "text/plain; charset=utf-8", strings.ReplaceAll(text, "BASE", base(r)))
}

// document serves a text that depends on no stream.
func document(w http.ResponseWriter, r *http.Request, contentType, text string) error {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		return errNoRoute
	}
	head := w.Header()
	head["Content-Type"] = []string{contentType}
	head["Cache-Control"] = noStore
	setUint(head, "Content-Length", uint64(len(text)))
	_, _ = io.WriteString(w, text) // fails only if the client has left
	return nil
}
