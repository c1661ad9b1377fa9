package httpapi

import (
	"io"
	"net/http"
	"net/url"
	"strings"

	"ursula/docs"
)

// routes is a bit set of routes. A route is an HTTP method together with a kind of URL, such as PUT
// of a stream. Each route is one bit, so a single route has this type too.
type routes uint32

const (
	readStream routes = 1 << iota
	headStream
	createStream
	appendStream // a POST that appends to a stream or closes it
	deleteStream
	postBatch
	postTransaction
	getAttributes
	putAttributes
	getSnapshot
	putSnapshot
	deleteSnapshot
	putRetention
	getBootstrap
	getBucket
	changeBucket
	deleteBucket
	getList // list of buckets or subscriptions
	getStreams
	followList
	followPrefix
	getControl
	changeControl

	allRoutes routes = 1<<iota - 1

	// positioned is the set of routes whose URL can contain an offset or a record number, to name a
	// point in the stream.
	positioned = getSnapshot | putSnapshot | deleteSnapshot | putRetention
)

// resource holds, for one kind of URL such as a stream or a bucket, the route of each HTTP method.
// The field of an unsupported method is 0.
type resource struct{ get, head, put, post, patch, delete routes }

// routeOf returns the route of a request, or 0 if there is none.
func routeOf(r *http.Request, t target) routes {
	switch is := resourceOf(r.URL, t); r.Method {
	case http.MethodGet:
		return is.get
	case http.MethodHead:
		return is.head
	case http.MethodPut:
		return is.put
	case http.MethodPost:
		return is.post
	case http.MethodPatch:
		return is.patch
	case http.MethodDelete:
		return is.delete
	}
	return 0
}

func resourceOf(u *url.URL, t target) resource {
	switch t.part {
	case "":
		if t.name == "" {
			return resource{get: getBucket, head: getBucket, put: changeBucket, patch: changeBucket, delete: deleteBucket}
		}
		return resource{get: readStream, head: headStream, put: createStream, post: appendStream, delete: deleteStream}
	case partBatch:
		return resource{post: postBatch}
	case partTransaction:
		return resource{post: postTransaction}
	case partAttributes:
		return resource{get: getAttributes, head: getAttributes, put: putAttributes}
	case partSnapshot:
		return resource{get: getSnapshot, head: getSnapshot, put: putSnapshot, delete: deleteSnapshot}
	case partRetention:
		return resource{put: putRetention}
	case partBootstrap:
		return resource{get: getBootstrap}
	case partStreams:
		if u != nil && isLive(u.Query()) {
			return resource{get: followPrefix, head: getStreams, post: followList}
		}
		return resource{get: getStreams, head: getStreams, post: followList}
	case partBuckets:
		return resource{get: getList, head: getList}
	case reserved:
		if u.Path == t.root+reserved+"/subscriptions" {
			return resource{get: getList, head: getList}
		}
		return resource{get: getControl, head: getControl, put: changeControl, post: changeControl, delete: changeControl}
	}
	return resource{}
}

// IsStream reports whether a URL names a stream itself. It is false for a bucket, and for a
// subresource of a stream, such as its snapshot or attributes.
func IsStream(u *url.URL) bool {
	t, err := parseTarget(u)
	return err == nil && t.name != "" && t.part == ""
}

// Values of the Stream-Extensions response header, which lists protocol extensions. A response gets
// tokenAffinity if the request's URL has an affinity key (see target.affine), and tokenTransaction
// if the URL names a transaction (see advertisePath).
const (
	tokenAffinity    = "path-affinity-v1"
	tokenTransaction = "group-append-transaction-v1"
)

// advertise adds an extension to the response's Stream-Extensions header, unless it is already
// listed.
func advertise(head http.Header, token string) {
	if known := head[hStreamExtensions]; known != nil {
		if strings.Contains(known[0], token) {
			return
		}
		token = known[0] + ", " + token
	}
	head[hStreamExtensions] = []string{token}
}

// advertisePath adds two protocol extensions to the Stream-Extensions response header: path
// affinity if the request's URL has an affinity key, and transactions if it names a transaction.
// Error responses get the header too.
func advertisePath(head http.Header, t target) {
	if t.affine {
		head[hStreamExtensions] = byAffinity
	}
	if t.part == partTransaction {
		advertise(head, tokenTransaction)
	}
}

const greeting = `This is Ursula, a server for the Durable Streams Protocol.
Each stream has a URL that begins with ROOT, for example:

  curl -X PUT ROOThello -H 'Content-Type: text/plain' -d 'Hello, stream!'
  curl 'ROOThello?offset=-1'

The protocol: https://github.com/durable-streams/durable-streams
All requests: BASE/v1/openapi.yaml
`

// descriptionPath is the URL path of docs/openapi.yaml.
const descriptionPath = "/v1/openapi.yaml"

func describeAPI(w http.ResponseWriter, r *http.Request) error {
	return document(w, r, "application/yaml", docs.OpenAPI)
}

// greet serves "/" with a short text that tells a human visitor the URLs under which streams are
// served.
func greet(w http.ResponseWriter, r *http.Request) error {
	text := strings.ReplaceAll(greeting, "ROOT", base(r)+Root)
	return document(w, r, "text/plain; charset=utf-8", strings.ReplaceAll(text, "BASE", base(r)))
}

// document serves a static text, such as the greeting or the OpenAPI description.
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
