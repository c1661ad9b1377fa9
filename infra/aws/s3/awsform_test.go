package s3_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/textproto"
	"strconv"
	"testing"
	"time"

	"ursula/core/base/socket/sockettest"
	"ursula/infra/aws/s3"
	"ursula/integration/lib/certificate"
)

// Only AWS gets a virtual host, TLS, aws-chunked and a trailing checksum. The connections here are
// in memory.
func TestAnUploadInTheFormThatOnlyAWSGets(t *testing.T) {
	const host = "bucket.s3.eu-central-1.amazonaws.com"
	setCredentials(t)
	pem, _ := certificate.Write(t, t.TempDir(), host)
	t.Setenv("AWS_CA_BUNDLE", pem)
	t.Setenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true")

	parts := [][]byte{bytes.Repeat([]byte("first"), 30_000), {}, bytes.Repeat([]byte("second"), 20_000)}
	want := bytes.Join(parts, nil)
	uploads := make(chan []byte, 1)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != host || r.URL.Path != "/prefix/key.bin" {
			t.Errorf("the upload goes to %s%s", r.Host, r.URL.Path)
		}
		for name, value := range map[string]string{
			"Content-Encoding": "aws-chunked", "X-Amz-Trailer": "x-amz-checksum-crc32", "X-Amz-Decoded-Content-Length": strconv.Itoa(len(want)),
		} {
			if got := r.Header.Get(name); got != value {
				t.Errorf("%s is %q, want %q", name, got, value)
			}
		}
		uploads <- decodeChunks(t, r.Body)
		w.Header().Set("ETag", `"v"`)
	})}
	pipes := sockettest.Listen()
	go func() { _ = server.ServeTLS(pipes, pem, pem) }() // ends by Close
	defer server.Close()

	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return pipes.Dial(ctx, address) }
	store, err := s3.OpenOn(t.Context(), s3.Options{Bucket: "bucket", Prefix: "prefix", Region: "eu-central-1"}, dial, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	if err := store.Put(t.Context(), "key.bin", parts...); err != nil {
		t.Fatal(err)
	}
	if got := <-uploads; !bytes.Equal(got, want) {
		t.Errorf("the store has got %d bytes that differ from the %d that were put", len(got), len(want))
	}
}

// decodeChunks returns the content of a body in aws-chunked, and checks its trailing checksum.
func decodeChunks(t *testing.T, body io.Reader) []byte {
	in := bufio.NewReader(body)
	content, err := io.ReadAll(httputil.NewChunkedReader(in))
	if err != nil {
		t.Error(err)
	}
	trailer, err := textproto.NewReader(in).ReadMIMEHeader()
	checksum := crc32.NewIEEE()
	checksum.Write(content)
	if want := base64.StdEncoding.EncodeToString(checksum.Sum(nil)); err != nil || trailer.Get("X-Amz-Checksum-Crc32") != want {
		t.Errorf("the trailer is %v, %v; want the checksum %s", trailer, err, want)
	}
	return content
}
