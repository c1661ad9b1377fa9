package client

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/stream"
)

func TestABootstrapReportsThatItIsTruncated(t *testing.T) {
	const size = 40_000
	for name, c := range map[string]struct {
		size, trimmed                 uint64
		migrated, snapshot, truncated bool
	}{
		"empty":                {},
		"whole":                {size: size},
		"trimmed":              {size: size, trimmed: 10, truncated: true},
		"emptied":              {size: size, trimmed: size, truncated: true},
		"with a snapshot":      {size: size, trimmed: size, snapshot: true},
		"migrated":             {size: 100, migrated: true},
		"migrated and trimmed": {size: 100, migrated: true, trimmed: 10, truncated: true},
		"migrated and emptied": {size: 100, migrated: true, trimmed: 100, truncated: true},
	} {
		t.Run(name, func(t *testing.T) {
			store := httpapitest.New()
			server := httptest.NewServer(httpapi.New(httpapi.Options{
				Access: access.AllowAll{}, Writer: store, Reader: store, Records: store, Tails: store, Buckets: store.Buckets(),
			}))
			defer server.Close()
			change := func(c stream.Command) stream.Result {
				c.Name, c.ContentType = "v1/s", stream.DefaultContentType
				r, err := store.Change(t.Context(), &c)
				if err != nil {
					t.Fatal(err)
				}
				return r
			}
			create := stream.Command{Op: stream.OpCreate, Expiry: stream.Forever()}
			if c.migrated {
				create.Op, create.ID, create.History = stream.OpImport, stream.MaxGroups, stream.LegacyHistory()
			}
			change(create)
			for range 10 * min(c.size, 1) {
				change(stream.Command{Op: stream.OpAppend, Data: make([]byte, c.size/10)})
			}

			// The link breaks the larger responses, so that several requests make up the document.
			link := &badLink{RoundTripper: server.Client().Transport, size: size * 3 / 4}
			retry := Retry{First: time.Nanosecond, OnFailure: func(error) {}}
			s, _ := Open(server.URL+"/v1/stream/s", Options{HTTP: &http.Client{Transport: link}, Retry: retry})
			info, err := store.Head(t.Context(), "v1/s")
			if err == nil && c.snapshot {
				_, err = s.PublishSnapshot(t.Context(), Snapshot{At: Offset(info.At(info.Tail).String()), Data: []byte("state")}, "")
			}
			if err != nil {
				t.Fatal(err)
			}
			if c.trimmed > 0 {
				change(stream.Command{Op: stream.OpTrim, ID: info.ID, Position: c.trimmed, Automatic: true})
			}
			d, truncated, err := s.BootstrapChecked(t.Context())
			if got := uint64(len(bytes.Join(d.Updates, nil))); err != nil || truncated != c.truncated || got != c.size-c.trimmed {
				t.Errorf("%d bytes, truncated %v, %v", got, truncated, err)
			}
		})
	}
}
