package client

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// CutRoot splits the path of a URL at the first root of the protocol: /v1/stream/, its alias
// /v1/streams/, or /v1/buckets/BUCKET/stream/. base is what a proxy has put before the root, and
// below is what follows it. found is false for a short URL, /BUCKET/PATH. Before a /v1/stream/, the
// alias counts as a part of the base.
func CutRoot(path string) (base, bucket, below string, found bool) {
	for i := range len(path) {
		rest, versioned := strings.CutPrefix(path[i:], "/v1/")
		if !versioned {
			continue
		}
		switch s := strings.SplitN(rest, "/", 4); {
		case len(s) > 1 && (s[0] == "stream" || s[0] == "streams" && !strings.Contains(rest, builtInRoot)):
			return path[:i], BuiltIn, rest[len(s[0])+1:], true
		case len(s) == 4 && s[0] == "buckets" && s[2] == "stream":
			return path[:i], s[1], s[3], true
		}
	}
	return "", "", "", false
}

// warnOfRoot warns of a server URL that ends in a root of the protocol. It may be intended, because
// a proxy can serve Ursula below any path.
func warnOfRoot(w *warner, server string) {
	u, err := url.Parse(server)
	if err != nil {
		return
	}
	if root := rootAtEnd.FindString(strings.TrimRight(u.Path, "/")); root != "" {
		w.advise(topicRoot, fmt.Sprintf("the server URL ends in %s, which clients add themselves, so requests go to streams with "+
			"names such as v1/stream/NAME; remove %[1]s from the URL", root))
	}
}

var rootAtEnd = regexp.MustCompile(`/v1/(streams?|buckets/[^/]+/stream)$`)

// streamURL returns the URL of a stream on a server. That is the short URL if the stream has one,
// and otherwise the one below the bucket's root.
func streamURL(server, bucket, name string) string {
	root, _ := bucketURLs(server, bucket)
	if bucket != BuiltIn && bucket != "" && !HasShortURL(bucket, name) {
		root = rootURL(server, bucket)
	}
	return root + EscapeName(name)
}

// transactionURL returns the URL of a transaction: the short one if all its streams have one. A key
// with a slash is invalid, and stays in the short form, where the server refuses it. Below the root
// that URL would name a stream.
func (b *Bucket) transactionURL(key string, operations []Operation) string {
	root, _ := bucketURLs(b.server, b.name)
	needsRoot := func(o Operation) bool { return !HasShortURL(b.name, key+"/"+o.Stream) }
	if !strings.Contains(key, "/") && slices.ContainsFunc(operations, needsRoot) {
		root = rootURL(b.server, b.name)
	}
	return root + url.PathEscape(key) + "/$transaction"
}

func rootURL(server, bucket string) string {
	return strings.TrimSuffix(server, "/") + "/v1/buckets/" + url.PathEscape(bucket) + "/stream/"
}

// maxShortName bounds the bytes of "bucket/name" in a short URL.
const maxShortName = 122

// HasShortURL reports whether /bucket/name names a stream of a bucket other than BuiltIn.
func HasShortURL(bucket, name string) bool {
	_, last, _ := strings.Cut(name, "/")
	extensions := []string{"snapshot", "retention", "bootstrap", "attrs", "append-batch", "$transaction"}
	return len(bucket)+len("/")+len(name) <= maxShortName && name != "streams" &&
		!strings.Contains(name, "..") && !strings.Contains(last, "/") && !slices.Contains(extensions, last)
}
