package s3_test

import (
	"bytes"
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ursula/core/objstore"
	"ursula/core/objstore/objstoretest"
	"ursula/infra/aws/s3"
	"ursula/infra/aws/s3/s3test"
	"ursula/integration/lib/s3proxy"
	"ursula/integration/lib/s3server"
)

func TestCheckOfStoresWithQuirks(t *testing.T) {
	setCredentials(t)
	for name, c := range map[string]struct {
		quirks s3test.Quirks
		kmsKey string
		cause  string // cause of the refusal; "" if the store works
	}{
		"only quoted ETags":      {quirks: s3test.Quirks{RejectsBareETag: true}},
		"only bare ETags":        {quirks: s3test.Quirks{RejectsQuotedETag: true}},
		"one write a second":     {quirks: s3test.Quirks{ThrottlesKeys: 429}},
		"signed Accept-Encoding": {quirks: s3test.Quirks{RejectsSignedAccept: true}},
		"all of these":           {quirks: s3test.Quirks{RejectsQuotedETag: true, ThrottlesKeys: 429, RejectsSignedAccept: true}},
		"501":                    {quirks: s3test.Quirks{RejectsConditions: true}, cause: "conditional writes"},
		"ignored conditions":     {quirks: s3test.Quirks{IgnoresConditions: true}, cause: "If-None-Match"},
		"ignored and throttled":  {quirks: s3test.Quirks{IgnoresConditions: true, ThrottlesKeys: 429}, cause: "If-None-Match"},
		"no ETag matches":        {quirks: s3test.Quirks{RejectsQuotedETag: true, RejectsBareETag: true}, cause: "If-Match"},
		"bare ETags ignored":     {quirks: s3test.Quirks{RejectsQuotedETag: true, IgnoresBareETag: true}, cause: "If-Match"},
		"no Last-Modified":       {quirks: s3test.Quirks{OmitsLastModified: true}, cause: "Last-Modified"},
		"no KMS":                 {quirks: s3test.Quirks{RejectsKMS: true}, kmsKey: "k", cause: "--s3-kms-key"},
	} {
		synctest.Test(t, func(t *testing.T) {
			store := s3test.NewMock(c.quirks)
			err := objstore.CheckConditions(t.Context(), double(t, s3.Options{KMSKey: c.kmsKey}, store.ServeHTTP))
			if c.cause == "" && err != nil || c.cause != "" && (!errors.Is(err, objstore.ErrIncompatible) || !strings.Contains(err.Error(), c.cause)) {
				t.Errorf("%s: %v, want the cause %q", name, err, c.cause)
			}
			if left := store.Keys(); len(left) > 0 {
				t.Errorf("%s: the check leaves %v", name, left)
			}
		})
	}
}

// A store that ignores conditions must not pass because it throttled all writers but one.
func TestThrottlingDoesNotPassForAConflict(t *testing.T) {
	setCredentials(t)
	synctest.Test(t, func(t *testing.T) {
		store := s3test.NewMock(s3test.Quirks{IgnoresConditions: true, ThrottlesKeys: 503})
		if err := objstore.CheckConditions(t.Context(), double(t, s3.Options{}, store.ServeHTTP)); !errors.Is(err, objstore.ErrUnavailable) {
			t.Errorf("the check returns %v", err)
		}
	})
}

// Agents and ctl write without a check before, so each client has to adapt by itself.
func TestFirstReplaceOfAClient(t *testing.T) {
	setCredentials(t)
	for _, c := range []struct {
		quirks  s3test.Quirks
		current bool
		err     error
		want    string
	}{
		{s3test.Quirks{RejectsQuotedETag: true}, true, nil, "new"},
		{s3test.Quirks{RejectsQuotedETag: true}, false, objstore.ErrConflict, "old"},
		{s3test.Quirks{ThrottlesKeys: 429}, true, nil, "new"},
		{s3test.Quirks{ThrottlesKeys: 429}, false, objstore.ErrConflict, "old"},
		{s3test.Quirks{IgnoresBareETag: true}, false, objstore.ErrConflict, "old"},
		{s3test.Quirks{RejectsQuotedETag: true, IgnoresBareETag: true}, true, objstore.ErrUnconditional, "old"},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := double(t, s3.Options{}, s3test.NewMock(c.quirks).ServeHTTP)
			version, err := b.Create(t.Context(), "a.x", []byte("old"))
			if err != nil {
				t.Fatal(err)
			}
			if !c.current {
				version = `"0123"`
			}
			_, err = b.Replace(t.Context(), "a.x", version, []byte("ne"), []byte("w"))
			if got, _, _ := b.Read(t.Context(), "a.x", 100); !errors.Is(err, c.err) || string(got) != c.want {
				t.Errorf("%+v: the object is %q after %v", c, got, err)
			}
		})
	}
}

// Errors that may pass must not stop a server.
func TestOutagesAreNotIncompatibilities(t *testing.T) {
	setCredentials(t)
	for code, status := range map[string]int{
		"InternalError": 500, "SlowDown": 503, "TooManyRequests": 429, "AccessDenied": 403, "NoSuchBucket": 404, "ExpiredToken": 400,
	} {
		synctest.Test(t, func(t *testing.T) {
			b := double(t, s3.Options{}, func(w http.ResponseWriter, r *http.Request) { s3proxy.Refuse(status, code)(w, r, nil) })
			if err := objstore.CheckConditions(t.Context(), b); !errors.Is(err, objstore.ErrUnavailable) || errors.Is(err, objstore.ErrIncompatible) {
				t.Errorf("%s: %v", code, err)
			}
		})
	}
}

// The SDK uses aws-chunked only with TLS. This store also prefers HTTP/2, has a private
// certificate authority, and is named by the environment.
func TestSuitesOnACompatibleStoreWithTLS(t *testing.T) {
	setCredentials(t)
	open := func(t *testing.T) *s3.Store {
		store := s3test.NewMock(s3test.Quirks{RejectsQuotedETag: true, RejectsSignedAccept: true})
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if got := r.Header.Get("Accept-Encoding"); got != "identity" {
				t.Errorf("Accept-Encoding is %q", got)
			}
			store.ServeHTTP(w, r)
		}))
		server.EnableHTTP2 = true
		server.StartTLS()
		t.Cleanup(server.Close)
		bundle := filepath.Join(t.TempDir(), "ca.pem")
		if err := os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Setenv("AWS_CA_BUNDLE", bundle)
		t.Setenv("AWS_ENDPOINT_URL", server.URL)
		return s3test.Open(t, s3.Options{Bucket: "b", Region: "auto", PathStyle: true})
	}
	objstoretest.Run(t, func(t *testing.T) objstore.Store { return open(t) })
	objstoretest.RunConditional(t, func(t *testing.T) objstore.Conditional { return open(t) })
}

func TestUploadDamagedInTransitIsRejected(t *testing.T) {
	server := s3server.Start(t)
	proxy := s3proxy.Start(t, server)
	b := behind(t, server, proxy)
	var damaged atomic.Bool
	proxy.Set(s3proxy.Rule{Op: s3proxy.Put, Fault: func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		body, _ := io.ReadAll(r.Body)
		damaged.Store(bytes.Contains(body, []byte("content")))
		r.Body = io.NopCloser(bytes.NewReader(bytes.Replace(body, []byte("content"), []byte("contest"), 1)))
		store.ServeHTTP(w, r)
	}})
	if err := b.Put(t.Context(), "a.x", []byte("con"), []byte("tent")); !errors.Is(err, objstore.ErrUnavailable) || !damaged.Load() {
		t.Errorf("Put = %v", err)
	}
	if _, err := b.Stat(t.Context(), "a.x"); !errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("Stat = %v", err)
	}
}

func TestAnUploadIsHashedOnceAndItsHashIsSigned(t *testing.T) {
	setCredentials(t)
	synctest.Test(t, func(t *testing.T) {
		store := double(t, s3.Options{}, func(_ http.ResponseWriter, r *http.Request) {
			if h := r.Header; h.Get("X-Amz-Content-Sha256") != "UNSIGNED-PAYLOAD" || !strings.Contains(h.Get("Authorization"), "content-md5;") {
				t.Errorf("the headers are %v", h)
			}
		})
		if err := store.Put(t.Context(), "a.x", []byte("data")); err != nil {
			t.Fatal(err)
		}
	})
}
