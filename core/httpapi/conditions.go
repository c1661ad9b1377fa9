package httpapi

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"ursula/core/stream"
)

// Limits of If-Match and If-None-Match, whose entity tags are stored in the Raft log with the command.
const (
	maxTags     = 64
	maxTagBytes = 128
)

// parseTags parses the lines of a header that is "*" or a list of entity tags (RFC 9110, 13.1.1). Weak tags keep their
// W/ prefix. It returns nil if the header is absent, and otherwise at least one tag or an error.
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

// headerTags is parseTags for a request header.
func headerTags(head http.Header, name string) ([]string, error) {
	tags, err := parseTags(head[name])
	if err != nil {
		return nil, fmt.Errorf("%w: %s %v", errHeader, name, err)
	}
	return tags, nil
}

// ifMatch returns the condition of a request's If-Match header on a stream, or nil.
func ifMatch(head http.Header) (*stream.Condition, error) {
	tags, err := headerTags(head, hIfMatch)
	return streamCondition(tags), err
}

// streamCondition converts the tags of an If-Match header into a condition: the stream's entity tag must be one of
// them. Weak tags stay in the condition, but never match. It returns nil for no tags, and also for "*". That value only
// requires that the stream exists, and a request for a missing stream fails anyway.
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

// versionOf converts the entity tag of a page (see pageTag) into the version that the stream had when the page was
// read. This lets a client use a page's tag in If-Match. It returns false unless the tag is strong and the page ended
// at the tail.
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

// ifNoneMatch returns the tags of a write's If-None-Match header. The comparison is weak.
func ifNoneMatch(head http.Header) ([]string, error) {
	tags, err := headerTags(head, hIfNoneMatch)
	for i, tag := range tags {
		tags[i] = strings.TrimPrefix(tag, "W/")
	}
	return tags, err
}

// attributesCondition returns the condition of a request for attributes, or nil.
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

// headStatus sets the ETag header of a response to HEAD, and evaluates the request's conditions. It returns an error if
// If-Match fails, 304 if If-None-Match matches, and otherwise 200.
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

// resultTag returns the stream's entity tag right after the command that produced the result, or "" if it is unknown.
func resultTag(result *stream.Result) string {
	if v, ok := result.Version(); ok {
		return v.Tag()
	}
	return ""
}

// appendedTag returns the entity tag that a stream had right after an append, or "" if that tag is unknown.
//
// If the append is a producer's retry of one that is already stored, the result must be the tag after the original
// append. With the stream's current tag, the client's next conditional append would succeed even though others have
// written in between.
func appendedTag(c *stream.Command, result stream.Result) string {
	if isLateDuplicate(c, &result) {
		return ""
	}
	if result.Info == nil && (len(c.Data) == 0 || result.Duplicate) {
		return "" // a leader of release 0.2 sends no Info, and in a fork result.Next may have the source's incarnation
	}
	result.Closed = result.Closed && c.Close
	return resultTag(&result)
}

// explainCondition sets the headers that describe a stream after a failed precondition.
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
