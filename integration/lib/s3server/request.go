package s3server

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"
)

// Do sends a signed request, and fails the test unless it succeeds. path begins with the bucket.
// It needs no escapes, and its query, if any, is sorted and has an equals sign after each name.
func (s *Server) Do(t testing.TB, method, path string, body []byte) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, s.URL+"/"+path, bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	sign(r, body)
	response, err := s.Client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if answer, _ := io.ReadAll(response.Body); response.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s %s: %s: %s", method, path, response.Status, answer)
	}
}

// KeepVersions enables versioning for a store's bucket. The server needs the flag --versioning-dir.
func (s *Server) KeepVersions(t testing.TB, store Store) {
	t.Helper()
	bucket, _, _ := strings.Cut(strings.TrimPrefix(store.URL, "s3://"), "/")
	s.Do(t, http.MethodPut, bucket+"?versioning=", []byte("<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"))
}

// Upload stores the files below a directory as the objects of a store. Files that are merely copied
// into Store.Dir have no entity tags.
func (s *Server) Upload(t testing.TB, store Store, dir string) {
	t.Helper()
	files := os.DirFS(dir)
	err := fs.WalkDir(files, ".", func(key string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(files, key)
		if err == nil {
			s.Do(t, http.MethodPut, strings.TrimPrefix(store.URL, "s3://")+"/"+key, content)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// sign adds a signature of version 4.
func sign(r *http.Request, body []byte) {
	const algorithm, headers = "AWS4-HMAC-SHA256", "host;x-amz-content-sha256;x-amz-date"
	now, hash := time.Now().UTC().Format("20060102T150405Z"), fmt.Sprintf("%x", sha256.Sum256(body))
	scope := now[:8] + "/us-east-1/s3/aws4_request"
	canonical := fmt.Sprintf("%s\n%s\n%s\nhost:%s\nx-amz-content-sha256:%s\nx-amz-date:%s\n\n%s\n%s",
		r.Method, r.URL.Path, r.URL.RawQuery, r.URL.Host, hash, now, headers, hash)
	text := fmt.Sprintf("%s\n%s\n%s\n%x", algorithm, now, scope, sha256.Sum256([]byte(canonical)))
	signature := []byte("AWS4" + secretKey)
	for _, part := range append(strings.Split(scope, "/"), text) {
		mac := hmac.New(sha256.New, signature)
		mac.Write([]byte(part))
		signature = mac.Sum(nil)
	}
	r.Header.Set("X-Amz-Date", now)
	r.Header.Set("X-Amz-Content-Sha256", hash)
	r.Header.Set("Authorization", fmt.Sprintf("%s Credential=%s/%s, SignedHeaders=%s, Signature=%x", algorithm, accessKey, scope, headers, signature))
}
