package s3_test

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/iotest"

	"ursula/core/objstore"
	"ursula/core/objstore/objstoretest"
	"ursula/infra/aws/s3"
	"ursula/infra/aws/s3/s3test"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

func TestSuites(t *testing.T) {
	server := s3server.Start(t)
	objstoretest.Run(t, func(t *testing.T) objstore.Store { return s3test.Open(t, s3test.Options(t, server)) })
	objstoretest.RunConditional(t, func(t *testing.T) objstore.Conditional { return s3test.Open(t, s3test.Options(t, server)) })
}

func TestOneServer(t *testing.T) {
	server := s3server.Start(t)
	for name, test := range map[string]func(*testing.T, *s3server.Server){
		"Conditional":    testConditional,
		"LargeObject":    testLargeObject,
		"ListOfPages":    testListOfPages,
		"ForeignObjects": testForeignObjects,
	} {
		t.Run(name, func(t *testing.T) { test(t, server) })
	}
}

func testConditional(t *testing.T, server *s3server.Server) {
	b := s3test.Open(t, s3test.Options(t, server))
	if err := objstore.CheckConditions(t.Context(), b); err != nil {
		t.Fatal(err)
	}
	for object, err := range b.List(t.Context(), "") {
		t.Errorf("the check leaves %v, %v", object, err)
	}
}

// testLargeObject has as many bytes as a compacted object, in as many parts as a flush.
func testLargeObject(t *testing.T, server *s3server.Server) {
	b := s3test.Open(t, s3test.Options(t, server))
	parts := make([][]byte, 10_000)
	for i := range parts {
		parts[i] = bytes.Repeat(fmt.Appendf(nil, "%07d,", i), i%1600)
	}
	want := bytes.Join(parts, nil)
	if err := b.Put(t.Context(), "a.x", parts...); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, len(want))
	if n, err := b.Get(t.Context(), "a.x", got, 0); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%d of %d bytes came back, %v", n, len(want), err)
	}
}

// testListOfPages has more objects than one answer names.
func testListOfPages(t *testing.T, server *s3server.Server) {
	o := s3test.Options(t, server)
	for i := range 1001 {
		plant(t, server, o, fmt.Sprintf("g1/%04d.x", i))
	}
	next := 0
	for object, err := range s3test.Open(t, o).List(t.Context(), "g1/") {
		if want := fmt.Sprintf("g1/%04d.x", next); err != nil || object.Key != want {
			t.Fatalf("%v, %v; want %s", object, err, want)
		}
		next++
	}
	if next != 1001 {
		t.Errorf("%d objects are listed, not 1001", next)
	}
}

// testForeignObjects has objects beside the prefix, and one under it that is no key.
func testForeignObjects(t *testing.T, server *s3server.Server) {
	o := s3test.Options(t, server)
	plant(t, server, o, "READ ME")
	plant(t, server, o, "a.x")
	plant(t, server, s3.Options{Bucket: o.Bucket, Prefix: o.Prefix + "2"}, "b.x")
	var keys []string
	for object, err := range s3test.Open(t, o).List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, object.Key)
	}
	if len(keys) != 1 || keys[0] != "a.x" {
		t.Errorf("%q are listed, want a.x", keys)
	}
}

// plant makes an empty object without the client.
func plant(t *testing.T, server *s3server.Server, o s3.Options, key string) {
	t.Helper()
	path := filepath.Join(server.Buckets, o.Bucket, o.Prefix, key)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestJoinedParts(t *testing.T) {
	parts := [][]byte{nil, []byte("one"), {}, []byte("two"), []byte("three"), {}}
	if err := iotest.TestReader(s3.Join(parts...), []byte("onetwothree")); err != nil {
		t.Error(err)
	}
	if err := iotest.TestReader(s3.Join(), nil); err != nil {
		t.Error(err)
	}
	if _, err := s3.Join(parts...).Seek(-1, io.SeekStart); err == nil {
		t.Error("a position before the first byte is accepted")
	}
}
