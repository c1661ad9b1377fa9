package httpapi

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"ursula/core/stream"
)

// input describes a request header or query parameter that the server knows. Some routes use it
// (honoured), and some ignore it (ignored). On a route that is in neither set, a request that has
// it gets status 400. A header or parameter for which no input is defined is ignored on all routes.
type input struct {
	name     string
	honoured routes
	ignored  routes
	where    string // hint for the error message: where the input is valid
}

// These sets of routes are used to define the inputs below.
//
// A known header or query parameter is normally refused on a route that does not use it. In three
// cases it is ignored instead:
//   - reads of a stream ignore the headers meant for writes;
//   - appends and deletes ignore the headers meant for creating a stream;
//   - writes ignore the parameters that limit reads.
//
// The TypeScript and Python client libraries need these exceptions. An application sets headers and
// parameters on a handle, an object that represents a stream. The library then sends all of them
// with every request for that stream. Applications cannot avoid this: the libraries have no other
// way to send extension headers, and their documentation tells users to create forks and set TTLs
// this way.
const (
	streamReads  = readStream | headStream
	streamWrites = createStream | appendStream | deleteStream
	writes       = streamWrites | postBatch | postTransaction | putAttributes | putSnapshot | deleteSnapshot | putRetention |
		changeBucket | deleteBucket | changeControl | followList
	lists      = getList | getStreams
	wholeReads = getAttributes | getBootstrap | getBucket | lists | getControl
	handleUses = streamReads | appendStream | deleteStream
	allReads   = allRoutes&^writes | followList
)

const (
	onCreate   = "it belongs on the PUT that creates a stream"
	onAppend   = `it belongs on a single append; each operation of a transaction has its own field for it`
	onProducer = "it belongs on a create or a single append; each operation of a transaction has its own field for it"
	onSnapshot = "it belongs on the PUT of a snapshot"
	onRead     = "it belongs on the GET of a stream"
	onList     = "it belongs on a listing"
	inOnePut   = "this server takes a whole snapshot in the body of one PUT"
)

// Headers of other servers, which change the outcome of a write there.
const (
	hWriteFence     = "Write-Fence" // from a protocol proposal
	hIncarnation    = "Stream-Incarnation"
	hProducerDigest = "Producer-Digest"
	hSnapshotParts  = "Stream-Snapshot-Parts"
	hSnapshotPacks  = "Stream-Snapshot-Packs"
)

var knownHeaders = [...]input{
	{hStreamTTL, createStream, handleUses, onCreate},
	{hStreamExpiresAt, createStream, handleUses, onCreate},
	{hStreamAttributes, createStream, handleUses, onCreate},
	{hIdentity, createStream, handleUses, onCreate + "; Stream-Identity-Match makes a write conditional"},
	{hForkedFrom, createStream, handleUses, onCreate},
	{hForkOffset, createStream, handleUses, onCreate},
	{hForkSubOffset, createStream, handleUses, onCreate},
	{hStreamClosed, createStream | appendStream, streamReads, "it belongs on a create or a single append; operations of a transaction have close_after"},
	{hStreamSeq, appendStream, streamReads, onAppend},
	{hProducerID, createStream | appendStream, streamReads, onProducer},
	{hProducerEpoch, createStream | appendStream, streamReads, onProducer},
	{hProducerSeq, createStream | appendStream, streamReads, onProducer},
	{hProducerRange, createStream | appendStream, streamReads, onProducer},
	{hRecordMatch, appendStream, streamReads, onAppend},
	{
		hIdentityMatch, appendStream | deleteStream | postBatch, streamReads,
		"it belongs on an append, batch or delete of a stream; operations of a transaction have identity_match",
	},
	{hExpectedOffset, appendStream, streamReads, "it belongs on a single append; other writes have If-Match"},
	{hIncarnation, 0, allReads, "this server has Stream-Identity-Match instead"},
	{hWriteFence, 0, allReads, "this server fences writers by Producer-Epoch or If-Match instead"},
	{hProducerDigest, 0, allReads, "this server recognizes a retry by its producer's epoch and sequence number alone"},
	{hSnapshotParts, 0, allReads, inOnePut},
	{hSnapshotPacks, 0, allReads, inOnePut},
	{hSnapshotMatch, putSnapshot, 0, onSnapshot},
	{hSnapshotDigest, putSnapshot, 0, onSnapshot},
	{
		hIfMatch, streamReads | appendStream | deleteStream | postBatch | getAttributes | putAttributes, 0,
		"it belongs on a read, append, batch or delete of a stream, or on its attributes; operations of a transaction have if_match",
	},
	{ // caches may add If-None-Match to any read
		hIfNoneMatch, streamReads | createStream | getAttributes | putAttributes, getSnapshot | getBootstrap | getBucket | lists | followPrefix | getControl,
		"it belongs on a read, on the PUT that creates a stream, or on attributes",
	},
}

// knownParameters lists the query parameters that the server knows. Each entry has the name, the
// routes that use the parameter, the routes that ignore it, and a hint. All other routes refuse the
// parameter, with the hint in the error message.
//
// A HEAD request for a stream ignores the parameters of reads. So a client may send HEAD to any URL
// that GET accepts, but the response always describes the whole stream.
var knownParameters = [...]input{
	{"offset", readStream | positioned, headStream, "it belongs on the GET of a stream, a snapshot or retention; If-Match makes a write conditional"},
	{"record", readStream | positioned, headStream, "it belongs on the GET of a stream, a snapshot or retention"},
	{"live", readStream | followList | followPrefix, headStream, onRead + ", or of a bucket's streams; after a bootstrap, read on at its Stream-Next-Offset"},
	{"cursor", readStream, headStream, onRead + "; a listing continues with after"},
	{"timeout_ms", readStream, headStream | streamWrites, onRead},
	{"max_bytes", readStream, headStream | streamWrites, onRead},
	{"tail_records", readStream, headStream, onRead},
	{"max_records", readStream, headStream, onRead},
	{"record_view", readStream, headStream, onRead},
	{"prefix", lists | followPrefix, 0, onList},
	{"after", lists | getBootstrap, 0, onList + " that is not live, or on a bootstrap"},
	{formatParameter, getBootstrap, 0, "it belongs on a bootstrap"},
	{messagesParameter, getBootstrap, 0, "it belongs on a bootstrap"},
	{"limit", lists, 0, onList + "; reads have max_bytes and max_records"},
	{"attrs", getStreams | followPrefix, 0, onList + " of streams, also a live one of a prefix"},
	{"usage", getStreams, 0, onList + " of streams that is not live"},
	{"deleted", getStreams, 0, onList + " of streams that is not live"},
	{awarenessParameter, streamReads | streamWrites, 0, "it belongs on the URL of a stream; an entry of a list has a member for it"},
	{"purge", deleteBucket, 0, "it belongs on the DELETE of a bucket"},
	// Loro's clients post presence with this parameter, and expect it not to be stored.
	{"ephemeral", 0, allReads, "this server relays presence with the parameter awareness instead"},
}

// lookUp returns the index of a name in a table, or -1.
func lookUp(table []input, name string) int {
	for i := range table {
		if table[i].name == name {
			return i
		}
	}
	return -1
}

// checkInputs refuses a request if the handler would silently ignore one of its known headers or
// query parameters. That would happen if the header or parameter:
//   - has no meaning for this method and URL;
//   - is given several times with different values;
//   - is malformed.
//
// Each handler still validates the values that it uses.
func checkInputs(response http.Header, r *http.Request, t target) error {
	on := routeOf(r, t)
	if on == 0 {
		return nil // the request gets 404 or 405
	}
	if err := checkHeaders(response, r.Header, on); err != nil {
		return err
	}
	if err := checkParameters(response, r.URL.RawQuery, on); err != nil {
		return err
	}
	switch {
	case on&positioned != 0:
		return checkPosition(r.URL.Query(), t)
	case on == readStream && r.Header[hIfMatch] != nil && isLive(r.URL.Query()):
		return fmt.Errorf("%w: If-Match is not supported on a live read", errHeader)
	case on == deleteBucket:
		return checkPurge(r.URL.Query())
	}
	return nil
}

// reportIgnored tells the client which of its request headers or parameters were ignored, by
// listing their names in the given response header. It does so only for writes. The response to a
// read may be cached, and the list would then be wrong for other clients that get the same
// response.
func reportIgnored(response http.Header, header string, names []string, on routes) {
	if names != nil && on&writes != 0 {
		slices.Sort(names)
		response[header] = []string{strings.Join(slices.Compact(names), ", ")}
	}
}

func checkHeaders(response, request http.Header, on routes) error {
	var ignored []string
	for name, values := range request {
		i := lookUp(knownHeaders[:], name)
		// Stream-Closed counts as absent unless its value is "true" (PROTOCOL.md 4.1).
		if i < 0 || name == hStreamClosed && !slices.ContainsFunc(values, isTrue) {
			continue
		}
		switch known := knownHeaders[i]; {
		case known.ignored&on != 0:
			ignored = append(ignored, name)
		case name == hRecordMatch && on == createStream && slices.Equal(values, []string{"0"}):
			// Allowed, because a new stream always has 0 records.
		case known.honoured&on == 0:
			return fmt.Errorf("%w: %s is not supported on this request: %s", errHeader, name, known.where)
		case name != hIfMatch && name != hIfNoneMatch && slices.ContainsFunc(values[1:], func(v string) bool { return v != values[0] }):
			return fmt.Errorf("%w: %s is given twice, with different values", errHeader, name)
		}
	}
	reportIgnored(response, hIgnored, ignored, on)
	return nil
}

// maxParameters is the most query parameters that a request may have. It must be lower than the
// number of parameters at which package net/url discards the whole query.
const maxParameters = 1000

// checkParameters refuses a query in which a known parameter is malformed, has conflicting values,
// or does not belong on this route. The check is needed because handlers use URL.Query, which
// silently drops malformed pairs.
func checkParameters(response http.Header, query string, on routes) error {
	if query == "" {
		return nil
	}
	var seen [len(knownParameters)]string
	var ignored []string
	for pair := range strings.SplitSeq(query, "&") {
		i := parameterOf(pair)
		if i < 0 || pair == "offset=" && on != readStream {
			// Except on a stream read, an empty offset counts as absent.
			continue
		}
		known := knownParameters[i]
		switch {
		case known.honoured&on == 0 && pair == "live="+notLive:
		case known.ignored&on != 0:
			ignored = append(ignored, known.name)
		case on&wholeReads != 0 && pair == "offset=-1":
			// These routes always read from the beginning.
		case known.honoured&on == 0:
			return fmt.Errorf("%w: %s is not supported on this request: %s", errParameter, known.name, known.where)
		case known.name == "cursor" && !strings.Contains(pair, ";"):
			// An invalid cursor counts as absent.
		case !isEscaped(pair) && known.name == "offset":
			return fmt.Errorf("%w: %.60q", stream.ErrOffset, pair)
		case !isEscaped(pair):
			return fmt.Errorf("%w: %.60q has a semicolon or a stray percent sign: write them as %%3B and %%25", errParameter, pair)
		case seen[i] != "" && seen[i] != pair:
			return fmt.Errorf("%w: %s is given twice, with different values", errParameter, known.name)
		case strings.Count(query, "&") >= maxParameters:
			return fmt.Errorf("%w: a query has at most %d parameters", errParameter, maxParameters)
		}
		seen[i] = pair
	}
	reportIgnored(response, hIgnoredQuery, ignored, on)
	return nil
}

// parameterOf takes one key=value pair of a query, and returns the index of its key in
// knownParameters. It returns -1 if the key is unknown.
//
// Some clients wrongly separate parameters with ";" instead of "&". A pair such as "x=1;offset=5"
// then hides a known key, which would be silently ignored. So parameterOf also looks up the keys
// after semicolons, and returns the first known one. The caller can then refuse the query.
func parameterOf(pair string) int {
	for part := range strings.SplitSeq(pair, ";") {
		key, _, _ := strings.Cut(part, "=")
		if i := lookUp(knownParameters[:], unescaped(key)); i >= 0 {
			return i
		}
	}
	return -1
}

func isEscaped(pair string) bool {
	_, err := url.QueryUnescape(pair)
	return err == nil && !strings.Contains(pair, ";")
}

// checkPosition validates how the URL of a snapshot or trim request names a point in the stream.
// The URL may give an offset or a record number, but not both. Only a URL below a root has the
// offset as a query parameter. In a short URL the offset must be part of the path.
func checkPosition(query url.Values, t target) error {
	switch {
	case query.Get("offset") != "" && t.root == "": // an empty offset counts as absent
		return fmt.Errorf("%w: in a bucket the offset is part of the path: %s/%s/{offset}", errParameter, t.url(), t.part)
	case query.Has("record") && t.at != "":
		return fmt.Errorf("%w: record excludes an offset", errParameter)
	case query.Has("record"):
		_, err := number(query.Get("record"), "record")
		return err
	}
	return nil
}

// checkPurge validates the purge parameter of a bucket's DELETE. A purge deletes data, so only the
// exact value "true" asks for one. The values that mean no purge are "0", and "false" in any letter
// case, such as Python's "False". Any other value is an error.
func checkPurge(query url.Values) error {
	if value := query.Get("purge"); query.Has("purge") && value != "true" && value != "0" && !strings.EqualFold(value, "false") {
		return fmt.Errorf("%w: purge=%.20q is neither true nor false", errParameter, value)
	}
	return nil
}

func isTrue(value string) bool { return strings.EqualFold(value, "true") }
