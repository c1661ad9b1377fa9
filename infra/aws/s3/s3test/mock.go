package s3test

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

// Quirks are ways in which S3-compatible stores differ from AWS.
type Quirks struct {
	RejectsQuotedETag   bool // 412 for an If-Match with quotes
	RejectsBareETag     bool // 412 for an If-Match without quotes
	IgnoresBareETag     bool // an If-Match without quotes always holds
	RejectsConditions   bool // 501 for If-Match and If-None-Match
	IgnoresConditions   bool
	RejectsKMS          bool // 400 for server-side encryption with KMS
	RejectsSignedAccept bool // 403 if the signature covers Accept-Encoding
	OmitsLastModified   bool
	ThrottlesKeys       int // status for a write within a second of the key's last one; 0: no limit
}

// Mock is an S3 store in memory with one bucket of any name, addressed in path style. It has no
// aws-chunked, requires Content-MD5, and does not verify signatures.
type Mock struct {
	quirks Quirks

	mu      sync.Mutex
	objects map[string]object
}

type object struct {
	content []byte
	etag    string // ETag without quotes
	written time.Time
}

// NewMock returns an empty store.
func NewMock(q Quirks) *Mock { return &Mock{quirks: q, objects: map[string]object{}} }

// Keys returns the keys of all objects, sorted.
func (m *Mock) Keys() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.objects))
}

// ServeHTTP implements http.Handler.
func (m *Mock) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	_, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	if m.quirks.RejectsSignedAccept && strings.Contains(r.Header.Get("Authorization"), "accept-encoding") {
		refuse(w, http.StatusForbidden, "SignatureDoesNotMatch")
		return
	}
	switch {
	case r.Method == http.MethodGet && key == "":
		_, _ = w.Write(m.list(r.URL.Query().Get("prefix")))
	case r.Method == http.MethodGet:
		m.get(w, r, key)
	default:
		if status, code := m.write(w.Header(), r, key, body); status != http.StatusOK {
			refuse(w, status, code)
		}
	}
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, http.StatusText(status))
}

func (m *Mock) list(prefix string) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	page := []byte("<ListBucketResult><IsTruncated>false</IsTruncated>")
	for _, key := range slices.Sorted(maps.Keys(m.objects)) {
		if strings.HasPrefix(key, prefix) {
			page = fmt.Appendf(page, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(m.objects[key].content))
		}
	}
	return append(page, "</ListBucketResult>"...)
}

func (m *Mock) get(w http.ResponseWriter, r *http.Request, key string) {
	m.mu.Lock()
	o, found := m.objects[key]
	m.mu.Unlock()
	var from int
	_, noRange := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &from)
	switch {
	case !found:
		refuse(w, http.StatusNotFound, "NoSuchKey")
	case noRange == nil && from >= len(o.content):
		refuse(w, http.StatusRequestedRangeNotSatisfiable, "InvalidRange")
	default:
		if m.quirks.OmitsLastModified {
			o.written = time.Time{}
		}
		w.Header().Set("ETag", `"`+o.etag+`"`)
		http.ServeContent(w, r, "", o.written, bytes.NewReader(o.content))
	}
}

func (m *Mock) write(response http.Header, r *http.Request, key string, body []byte) (status int, code string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	q, h, sum := m.quirks, r.Header, md5.Sum(body)
	old, found := m.objects[key]
	switch {
	case q.ThrottlesKeys != 0 && found && time.Since(old.written) < time.Second:
		return q.ThrottlesKeys, "TooManyRequests"
	case r.Method == http.MethodDelete:
		delete(m.objects, key)
		return http.StatusOK, ""
	case strings.Contains(h.Get("Content-Encoding"), "aws-chunked"), q.RejectsConditions && h.Get("If-Match")+h.Get("If-None-Match") != "":
		return http.StatusNotImplemented, "NotImplemented"
	case q.RejectsKMS && h.Get("X-Amz-Server-Side-Encryption") != "":
		return http.StatusBadRequest, "InvalidArgument"
	case h.Get("Content-MD5") != base64.StdEncoding.EncodeToString(sum[:]):
		return http.StatusBadRequest, "BadDigest"
	case !q.IgnoresConditions && (found && h.Get("If-None-Match") != "" || !q.matches(h.Get("If-Match"), old.etag)):
		return http.StatusPreconditionFailed, "PreconditionFailed"
	}
	m.objects[key] = object{body, fmt.Sprintf("%x", sum), time.Now()}
	response.Set("ETag", `"`+m.objects[key].etag+`"`)
	return http.StatusOK, ""
}

func (q Quirks) matches(header, etag string) bool {
	switch bare := strings.Trim(header, `"`); {
	case header == "":
		return true
	case bare != header:
		return bare == etag && !q.RejectsQuotedETag
	default:
		return bare == etag && !q.RejectsBareETag || q.IgnoresBareETag
	}
}
