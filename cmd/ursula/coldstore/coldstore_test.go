package coldstore_test

import (
	"errors"
	"strings"
	"testing"

	"ursula/cmd/ursula/coldstore"
	"ursula/core/objstore"
	"ursula/core/objstore/objstoretest"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

func open(t *testing.T, url string) coldstore.Store {
	t.Helper()
	s, err := coldstore.Open(t.Context(), coldstore.Description{URL: url})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func TestDirectoryIsABucket(t *testing.T) {
	objstoretest.Run(t, func(t *testing.T) objstore.Store { return open(t, "dir:"+t.TempDir()) })
}

func TestDirectoryBelongsToOneProcess(t *testing.T) {
	url := "dir:" + t.TempDir()
	first := open(t, url)
	if _, err := coldstore.Open(t.Context(), coldstore.Description{URL: url}); !errors.Is(err, coldstore.ErrInUse) {
		t.Fatalf("opened twice: %v", err)
	}
	first.Close()
	open(t, url)
}

func TestRefusalsSayWhatToWrite(t *testing.T) {
	for url, want := range map[string]string{
		"":                 "such as s3://my-bucket/ursula or dir:",
		"/var/lib/cold":    "such as s3://my-bucket/ursula or dir:",
		"s3://":            "such as s3://my-bucket/ursula or dir:",
		"s3:///prefix":     "such as s3://my-bucket/ursula or dir:",
		"s3://Bucket/x":    "such as s3://my-bucket/ursula or dir:",
		"s3://bucket//x":   "such as s3://my-bucket/ursula or dir:",
		"s3://bucket/x?y":  "such as s3://my-bucket/ursula or dir:",
		"gs://bucket/x":    "such as s3://my-bucket/ursula or dir:",
		"dir:":             "absolute path",
		"dir:cold/of/mine": "absolute path",
	} {
		err := coldstore.Description{URL: url}.Validate()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", url, err, want)
		}
	}
}

func TestStoresInS3(t *testing.T) {
	for _, url := range []string{"s3://bucket", "s3://my.bucket-1/", "s3://bucket/a/b_c.d/"} {
		if err := (coldstore.Description{URL: url}).Validate(); err != nil {
			t.Error(err)
		}
	}
}
