package s3_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"ursula/core/objstore"
	"ursula/infra/aws/s3"
)

// No response that is incomplete, or that is not the store's, says anything about an object.
func TestOnlyCompleteResponsesAreAnswers(t *testing.T) {
	setCredentials(t)
	const ok, part = "HTTP/1.1 200 OK\r\n", "HTTP/1.1 206 Partial Content\r\nContent-Range: bytes 0-9/10\r\n"
	for name, c := range map[string]struct {
		response  string
		temporary bool
	}{
		"dropped":             {"", true},
		"half a header":       {ok + "ETag", true},
		"no body":             {part + "Content-Length: 10\r\n\r\n", true},
		"half a body":         {part + "Content-Length: 10\r\n\r\n01234", true},
		"no body, no length":  {ok + "Last-Modified: Mon, 02 Jan 2006 15:04:05 GMT\r\n\r\n", true},
		"empty success":       {ok + "Content-Length: 0\r\n\r\n", true},
		"maintenance page":    {ok + "Content-Type: text/html\r\nLast-Modified: Mon, 02 Jan 2006 15:04:05 GMT\r\nContent-Length: 13\r\n\r\n<html></html>", true},
		"listing without end": {ok + "\r\n<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>", true},
		"half a listing":      {ok + "\r\n<ListBucketResult><IsTruncated>false</IsTruncated><Contents>", true},
		"404 of a proxy":      {"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n", false},
		"416 of a proxy":      {"HTTP/1.1 416 Range Not Satisfiable\r\nContent-Length: 0\r\n\r\n", false},
		"request timeout":     {"HTTP/1.1 400 Bad Request\r\nContent-Length: 42\r\n\r\n<Error><Code>RequestTimeout</Code></Error>", true},
		"bad request":         {"HTTP/1.1 400 Bad Request\r\nContent-Length: 43\r\n\r\n<Error><Code>InvalidArgument</Code></Error>", false},
		"forbidden":           {"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n", false},
	} {
		b := double(t, s3.Options{}, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
				// Without this header the client may send its next request on the connection that
				// is closing.
				fmt.Fprint(conn, strings.Replace(c.response, "\r\n", "\r\nConnection: close\r\n", 1))
				conn.Close()
			}
		})
		_, get := b.Get(t.Context(), "a.x", make([]byte, 10), 0)
		_, _, read := b.Read(t.Context(), "a.x", 100)
		errs := map[string]error{"get": get, "read": read, "put": b.Put(t.Context(), "a.x", []byte("a")), "delete": b.Delete(t.Context(), "a.x")}
		if name != "no body" && name != "half a body" { // Stat needs no body
			_, errs["stat"] = b.Stat(t.Context(), "a.x")
		}
		for _, errs["list"] = range b.List(t.Context(), "") {
		}
		for _, call := range []string{"get", "read", "put", "delete", "stat", "list"} {
			err, made := errs[call]
			if call == "stat" && !made {
				continue
			}
			if !errors.Is(err, objstore.ErrUnavailable) || errors.Is(err, io.EOF) || errors.Is(err, objstore.ErrNotFound) || s3.Temporary(err) != c.temporary {
				t.Errorf("%s, %s: %v", name, call, err)
			}
		}
	}
}
