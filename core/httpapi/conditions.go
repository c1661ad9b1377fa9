package httpapi

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"ursula/core/stream"
)

// Limits on the number and length of the entity tags in If-Match and If-None-Match. They are needed
// because the tags of a conditional write are stored in the Raft log.
const (
	maxTags     = 64
	maxTagBytes = 128
)

// parseTags parses the lines of a header that is "*" or a list of entity tags (RFC 9110, 13.1.1).
// Weak tags keep their W/ prefix. It returns nil if the header is absent, and otherwise at least
// one tag or an error.
func parseTags(lines []string) (tags []string, err error) {
	if lines == nil {
		return nil, nil
	}
	text := strings.Join(lines, ",")
	rest := strings.Trim(text, " \t,")
	if rest == stream.AnyTag {
		return []string{stream.AnyTag}, nil
	}
	for {
		_, after, ok := cutTag(strings.TrimPrefix(rest, "W/"))
		tag := rest[:len(rest)-len(after)]
		after = strings.TrimLeft(after, " \t")
		switch {
		case !ok || after != "" && after[0] != ',':
			return nil, fmt.Errorf("%.80q is neither * nor a list of ETags, each with its double quotes", text)
		case len(tags) == maxTags || len(tag) > maxTagBytes:
			return nil, fmt.Errorf("has at most %d ETags of at most %d bytes", maxTags, maxTagBytes)
		}
		tags = append(tags, tag)
		if rest = strings.TrimLeft(after, " \t,"); rest == "" {
			return tags, nil
		}
	}
}

// headerTags parses the named request header with parseTags. Its error names the header, and wraps
// errHeader.
func headerTags(head http.Header, name string) ([]string, error) {
	tags, err := parseTags(head[name])
	if err != nil {
		return nil, fmt.Errorf("%w: %s %v", errHeader, name, err)
	}
	return tags, nil
}

// ifMatch converts a request's If-Match header into a condition on the stream's entity tag. It
// returns nil if the header is absent or is "*".
func ifMatch(head http.Header) (*stream.Condition, error) {
	tags, err := headerTags(head, hIfMatch)
	return streamCondition(tags), err
}

// streamCondition converts the tags of an If-Match header into a condition: the stream's entity tag
// must be one of them. A weak tag never matches, but it stays in the condition. If it were dropped,
// a header with only weak tags would become an empty condition, which always holds.
//
// streamCondition returns nil if there are no tags. It also returns nil for "If-Match: *", which
// only requires that the stream exists. That needs no condition, because a request for a missing
// stream fails anyway.
func streamCondition(tags []string) *stream.Condition {
	if tags == nil || tags[0] == stream.AnyTag {
		return nil
	}
	for i, tag := range tags {
		if v, ok := versionOf(tag); ok {
			tags[i] = v.Tag()
		}
	}
	return &stream.Condition{Match: tags}
}

// versionOf converts the entity tag of a page (see pageTag) into a version of the whole stream: its
// incarnation (see stream.Offset), its tail, and whether it is closed. If-Match compares such
// versions, so this lets a client use a page's tag there.
//
// Only a page that ended at the tail reveals the version. So versionOf returns false if the tag has
// the flag "m", which means that more data followed the page. It also returns false for a weak or
// malformed tag.
func versionOf(tag string) (v stream.Version, ok bool) {
	fields := strings.Split(strings.Trim(tag, `"`), ":")
	if len(fields) < 3 || slices.Contains(fields[3:], "m") {
		return v, false
	}
	var numbers [3]uint64 // incarnation, from, next
	for i := range numbers {
		if numbers[i], ok = parseInteger(fields[i], stream.MaxOffset); !ok {
			return v, false
		}
	}
	return stream.Version{Incarnation: numbers[0], Tail: numbers[2], Closed: slices.Contains(fields[3:], "c")}, true
}

// ifNoneMatch returns the entity tags in the If-None-Match header of a write. It strips the W/
// prefix, because If-None-Match treats a weak tag and a strong tag as equal.
func ifNoneMatch(head http.Header) ([]string, error) {
	tags, err := headerTags(head, hIfNoneMatch)
	for i, tag := range tags {
		tags[i] = strings.TrimPrefix(tag, "W/")
	}
	return tags, err
}

// attributesCondition parses the If-Match and If-None-Match headers of a request that sets a
// stream's attributes. It returns nil if the request has neither.
func attributesCondition(head http.Header) (*stream.Condition, error) {
	match, err := headerTags(head, hIfMatch)
	if err != nil {
		return nil, err
	}
	noneMatch, err := ifNoneMatch(head)
	if err != nil || match == nil && noneMatch == nil {
		return nil, err
	}
	return &stream.Condition{Match: match, NoneMatch: noneMatch}, nil
}

// headStatus sets the ETag header for a HEAD request, and returns the status that the request's
// conditions call for. The status is 304 if If-None-Match matches, and otherwise 200. If If-Match
// fails, it returns an error instead.
func headStatus(w http.ResponseWriter, r *http.Request, info *stream.Info) (int, error) {
	tag := info.Version().Tag()
	setETag(w.Header(), tag)
	condition, err := ifMatch(r.Header)
	if err == nil {
		err = condition.Check(tag)
	}
	if err != nil {
		return 0, err
	}
	if matches(r.Header[hIfNoneMatch], tag) {
		return http.StatusNotModified, nil
	}
	return http.StatusOK, nil
}

func setETag(head http.Header, tag string) {
	if tag != "" {
		head["Etag"] = []string{tag}
	}
}

// resultTag returns the stream's entity tag right after the command that produced the result, or ""
// if it is unknown.
func resultTag(result *stream.Result) string {
	if v, ok := result.Version(); ok {
		return v.Tag()
	}
	return ""
}

// appendedTag returns the entity tag that a stream had right after an append, or "" if that tag is
// unknown.
//
// If a producer retries an append that is already stored, it must get the tag from after the
// original append, or no tag. The stream's current tag would be wrong, because others may have
// written in between. With that tag in If-Match, the producer's next append would succeed although
// the producer has not seen those writes.
func appendedTag(c *stream.Command, result stream.Result) string {
	if isLateDuplicate(c, &result) {
		return ""
	}
	result.Closed = result.Closed && c.Close
	return resultTag(&result)
}

// explainCondition adds the stream's current state to the response for a failed precondition: its
// entity tag, its tail, and whether it is closed.
func explainCondition(head http.Header, result *stream.Result) {
	if result.Info == nil {
		return
	}
	setETag(head, resultTag(result))
	setOffset(head, result.Next)
	if result.Closed {
		head[hStreamClosed] = yes
	}
}
