package httpapi

import (
	"net/http"
	"strconv"
	"strings"

	"ursula/core/stream"
)

// Header names in the canonical form of net/http, for direct access to header maps.
const (
	hStreamTTL        = "Stream-Ttl"
	hStreamExpiresAt  = "Stream-Expires-At"
	hStreamSeq        = "Stream-Seq"
	hStreamCursor     = "Stream-Cursor"
	hStreamNextOffset = "Stream-Next-Offset"
	hStreamUpToDate   = "Stream-Up-To-Date"
	hStreamClosed     = "Stream-Closed"
	hForkedFrom       = "Stream-Forked-From"
	hForkOffset       = "Stream-Fork-Offset"
	// hForkSource has its own name, because the conformance suite forbids the request's header
	// names in responses.
	hForkSource       = "Stream-Fork-Source"
	hForkPoint        = "Stream-Fork-Point"
	hForkSubOffset    = "Stream-Fork-Sub-Offset"
	hSSEDataEncoding  = "Stream-Sse-Data-Encoding"
	hLastEventID      = "Last-Event-Id"
	hProducerID       = "Producer-Id"
	hProducerEpoch    = "Producer-Epoch"
	hProducerSeq      = "Producer-Seq"
	hProducerRange    = "Producer-Seq-Range"
	hProducerExpected = "Producer-Expected-Seq"
	hProducerReceived = "Producer-Received-Seq"
	hStreamExtensions = "Stream-Extensions"
	hStreamAttributes = "Stream-Attrs"
	hExpectedOffset   = "Stream-Expected-Offset"
	hRecordMatch      = "Stream-Record-Match"
	hRecordFirst      = "Stream-Record-First"
	hRecordStart      = "Stream-Record-Start"
	hRecordNext       = "Stream-Record-Next"
	hStreamDigest     = "Stream-Digest"
	hDigestStart      = "Stream-Digest-Start"
	hDataContentType  = "Stream-Data-Content-Type"
	hIdentity         = "Stream-Identity"
	hIdentityMatch    = "Stream-Identity-Match"
	hCreatedAt        = "Stream-Created-At"
	hIfMatch          = "If-Match"
	hIfNoneMatch      = "If-None-Match"
	hIgnored          = "Stream-Ignored-Headers"
	hIgnoredQuery     = "Stream-Ignored-Parameters"
	hAllowOrigin      = "Access-Control-Allow-Origin"
	hExposeHeaders    = "Access-Control-Expose-Headers"
)

const (
	methods = "GET, HEAD, POST, PUT, DELETE, OPTIONS"

	requestHeaders = "Content-Type, Authorization, If-Match, If-None-Match, Stream-TTL, Stream-Expires-At, " +
		"Stream-Seq, Stream-Closed, Stream-Attrs, Stream-Forked-From, Stream-Fork-Offset, Stream-Fork-Sub-Offset, " +
		"Stream-Identity, Stream-Identity-Match, Stream-Expected-Offset, " +
		"Stream-Record-Match, Stream-Snapshot-Match, Stream-Snapshot-Digest, Producer-Id, Producer-Epoch, Producer-Seq, Producer-Seq-Range, Traceparent, Tracestate"

	// responseHeaders is the value of Access-Control-Expose-Headers. Every response lists all of
	// them, because a proxy or a cache may add any.
	responseHeaders = "Accept-Encoding, Age, Allow, Content-Encoding, Content-Type, Date, ETag, Location, " +
		"Retry-After, Vary, WWW-Authenticate, Stream-TTL, Stream-Expires-At, Stream-Next-Offset, " +
		"Stream-Cursor, Stream-Up-To-Date, Stream-Closed, Stream-Extensions, Stream-SSE-Data-Encoding, " +
		"Stream-Record-First, Stream-Record-Start, Stream-Record-Next, Stream-Digest, Stream-Digest-Start, Stream-Data-Content-Type, " +
		"Stream-Fork-Source, Stream-Fork-Point, Stream-Identity, Stream-Created-At, Stream-Compaction, Stream-Compacted-Offset, " +
		"Link, Stream-Ignored-Headers, Stream-Ignored-Parameters, Stream-Retained-Offset, Stream-Snapshot-Offset, Stream-Snapshot-Digest, " +
		"Producer-Epoch, Producer-Seq, Producer-Expected-Seq, Producer-Received-Seq"
)

// Constant header values. All responses share these slices, so that setting a header allocates
// nothing. They must not be modified.
var (
	yes              = []string{"true"}
	no               = []string{"false"}
	noSniff          = []string{"nosniff"}
	crossOrigin      = []string{"cross-origin"}
	sameOrigin       = []string{"same-origin"}
	sandboxed        = []string{"sandbox"}
	noReferrer       = []string{"no-referrer"}
	noStore          = []string{"no-store"}
	eventStream      = []string{"text/event-stream"}
	byEncoding       = []string{"Accept-Encoding"}
	gzipped          = []string{"gzip"}
	byAccept         = []string{"Accept"}
	byLastEvent      = []string{"Last-Event-ID"}
	byOrigin         = []string{"Origin"}
	byReferer        = []string{"Referer"}
	byRequestHeaders = []string{"Access-Control-Request-Headers"}
	byAuthorization  = []string{"Authorization"}
	allow            = []string{methods}
	corsMethods      = []string{methods + ", PATCH"} // PATCH is for buckets
	exposed          = []string{responseHeaders}
	retrySoon        = []string{"1"} // Retry-After, in seconds
	accepted         = []string{"gzip, identity"}
	byAffinity       = []string{tokenAffinity}
)

// vary appends names[0] to the Vary header. It keeps the header on one line, because some caches,
// such as nginx 1.22, read only the last line.
func vary(head http.Header, names []string) {
	if known := head["Vary"]; known != nil {
		names = []string{strings.Join(known, ", ") + ", " + names[0]}
	}
	head["Vary"] = names
}

// header returns a request header's first value and whether it was sent at all.
func header(h http.Header, name string) (string, bool) {
	values := h[name]
	if len(values) == 0 {
		return "", false
	}
	return values[0], true
}

// wantsClosed reports whether the request has Stream-Closed: true. With any other value, the header
// is ignored.
func wantsClosed(h http.Header) bool {
	value, _ := header(h, hStreamClosed)
	return isTrue(value)
}

func setContentType(h http.Header, contentType string) {
	h["Content-Type"] = []string{safeContentType(contentType)}
	if runsScripts(contentType) {
		h["Content-Security-Policy"] = sandboxed
		h["Referrer-Policy"] = noReferrer // the document's URL may contain an access token
	}
}

// isHeaderValue reports whether text is free of control characters other than the tab. An HTTP
// parser makes this check for real headers. It is needed here for values that later become headers
// but arrive another way: in the web console's forms, or in the JSON body of a transaction.
func isHeaderValue(text string) bool {
	for _, c := range []byte(text) {
		if c < ' ' && c != '\t' || c == 0x7f {
			return false
		}
	}
	return true
}

// safeContentType returns a stored content type in a form that is valid in a header. If the type
// contains control characters, safeContentType drops its parameters and returns only type/subtype.
// The web console of release 0.3 could store such types.
func safeContentType(contentType string) string {
	if isHeaderValue(contentType) {
		return contentType
	}
	return stream.MediaType(contentType)
}

// runsScripts reports whether browsers may run scripts in content of this type. Such content must
// be served in a sandbox. All streams share the server's origin, so a script stored in one stream
// could otherwise read and write all others. The result is true for any content type with a comma,
// such as "text/plain, text/html", because browsers use the type after the comma.
func runsScripts(contentType string) bool {
	media := stream.MediaType(contentType)
	return media == "text/html" || media == "text/xsl" ||
		strings.HasSuffix(media, "xml") || strings.HasPrefix(media, "multipart/") || strings.Contains(contentType, ",")
}

func setOffset(h http.Header, o stream.Offset) {
	h[hStreamNextOffset] = []string{o.String()}
}

func setUint(h http.Header, name string, value uint64) {
	h[name] = []string{strconv.FormatUint(value, 10)}
}

// maxInteger is 2^53-1, the greatest integer that JavaScript represents exactly.
const maxInteger = 1<<53 - 1

// parseInteger parses a decimal integer up to limit, without sign, spaces or leading zeros.
func parseInteger(text string, limit uint64) (uint64, bool) {
	value, err := strconv.ParseUint(text, 10, 64)
	if err != nil || value > limit || len(text) > 1 && text[0] == '0' {
		return 0, false
	}
	return value, true
}

func boolean(value bool) []string {
	if value {
		return yes
	}
	return no
}
