package server

import (
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"

	"ursula/core/httpapi/httpapitest"
)

// described is a server with its OpenAPI description, and the responses that were seen so far.
type described struct {
	t    *testing.T
	url  string // server URL without a path
	spec *openapi3.T
	seen map[string]bool // operation and status

	bucket string // bucket of the next requests; "" for streams below /v1/stream/
	atRoot bool   // requests go to the bucket's root, and not to its short URLs
}

func describe(t *testing.T) *described {
	t.Helper()
	spec, err := openapi3.NewLoader().LoadFromFile("../../../docs/openapi.yaml")
	if err == nil {
		err = spec.Validate(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"text/event-stream", "application/x-ndjson", "application/vnd.durable-stream-records+ndjson"} {
		openapi3filter.RegisterBodyDecoder(text, openapi3filter.FileBodyDecoder)
	}
	openapi3filter.RegisterBodyDecoder("application/jwk-set+json", openapi3filter.JSONBodyDecoder)
	openapi3filter.RegisterBodyDecoder("application/merge-patch+json", openapi3filter.JSONBodyDecoder)
	c := plain(t)
	c.AllowLoopbackWebhooks = true
	url := run(t, c)[0].url
	return &described{t: t, url: strings.TrimSuffix(url, "/v1/stream/"), spec: spec, seen: make(map[string]bool)}
}

// request fills an operation in. Parameters of the path and the query have their names; others are
// headers.
type request struct {
	path, query, header map[string]string
	kind, body          string // "" without a body
}

// inBucket turns a request for a stream into the one for a stream of the bucket, which has its
// offset in the path.
func (d *described) inBucket(id string, r request) (string, request) {
	if d.bucket == "" || r.path["path"] == "" {
		return id, r
	}
	r.path = map[string]string{"bucket": d.bucket, "path": r.path["path"], "offset": r.query["offset"], "id": r.path["id"]}
	if d.atRoot {
		if !strings.Contains(d.find(id).Path, "/__ds/") {
			// The description does not repeat the routes below __ds.
			id += "AtRoot"
		}
		return id, r
	}
	if id == "readSnapshot" && r.query == nil {
		id = "findSnapshot"
	}
	if strings.Contains(d.find(id+"InBucket").Path, "{offset}") {
		r.query = nil
	}
	return id + "InBucket", r
}

// find returns where the description has an operation.
func (d *described) find(id string) *routers.Route {
	d.t.Helper()
	for path, item := range d.spec.Paths.Map() {
		for method, operation := range item.Operations() {
			if operation.OperationID == id {
				return &routers.Route{Spec: d.spec, Path: path, PathItem: item, Method: method, Operation: operation}
			}
		}
	}
	d.t.Fatalf("no operation %s", id)
	return nil
}

// send sends a request of an operation, and compares it and its response with the description.
func (d *described) send(id string, r request, status int) (http.Header, []byte) {
	d.t.Helper()
	id, r = d.inBucket(id, r)
	route := d.find(id)
	input := &openapi3filter.RequestValidationInput{
		Request: d.build(route, r), PathParams: r.path, Route: route,
		Options: &openapi3filter.Options{AuthenticationFunc: openapi3filter.NoopAuthenticationFunc, IncludeResponseStatus: true, SkipSettingDefaults: true},
	}
	if err := openapi3filter.ValidateRequest(d.t.Context(), input); err != nil {
		d.t.Fatalf("%s: %v", id, err)
	}
	response, err := http.DefaultTransport.RoundTrip(input.Request) // follows no redirect
	if err != nil {
		d.t.Fatalf("%s: %v", id, err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != status {
		d.t.Fatalf("%s: %s %s (%v), want %d", id, response.Status, body, err, status)
	}
	if err := httpapitest.CheckExposed(response.Header); err != nil {
		d.t.Errorf("%s: %v", id, err)
	}
	input.Request = input.Request.Clone(d.t.Context())
	input.Request.Method = http.MethodGet // or no header of a HEAD is looked at
	output := &openapi3filter.ResponseValidationInput{
		RequestValidationInput: input, Status: status, Header: response.Header, Options: input.Options,
	}
	if err := openapi3filter.ValidateResponse(d.t.Context(), output.SetBodyBytes(body)); err != nil {
		d.t.Errorf("%s: %v", id, err)
	}
	d.seen[id+" "+response.Status[:3]] = true
	return response.Header, body
}

func (d *described) build(route *routers.Route, r request) *http.Request {
	d.t.Helper()
	path := route.Path
	if d.atRoot {
		path = strings.Replace(path, "/v1/stream/", d.folder(), 1)
	}
	for name, value := range r.path {
		path = strings.ReplaceAll(path, "{"+name+"}", value)
	}
	built, err := http.NewRequestWithContext(d.t.Context(), route.Method, d.url+path, strings.NewReader(r.body))
	if err != nil {
		d.t.Fatal(err)
	}
	query := built.URL.Query()
	for name, value := range r.query {
		query.Set(name, value)
	}
	built.URL.RawQuery = query.Encode()
	built.Header.Set("Origin", "http://localhost:3000") // for the CORS headers
	for name, value := range r.header {
		built.Header.Set(name, value)
	}
	if r.kind != "" {
		built.Header.Set("Content-Type", r.kind)
	}
	return built
}

// requireAll wants each response that the description names to have been seen.
func (d *described) requireAll() {
	d.t.Helper()
	for _, item := range d.spec.Paths.Map() {
		for _, operation := range item.Operations() {
			for status := range maps.Keys(operation.Responses.Map()) {
				if status != "default" && !d.seen[operation.OperationID+" "+status] {
					d.t.Errorf("%s is described with %s, which no request here gets", operation.OperationID, status)
				}
			}
		}
	}
}
