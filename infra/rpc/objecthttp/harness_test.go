package objecthttp_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"net"
	"testing"
	"time"

	"ursula/core/base/socket/sockettest"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/peerstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/infra/rpc/objecthttp"
)

var _ peerstore.Remote = (*objecthttp.Client)(nil)

const idle = 10 * time.Second

// server is a served bucket.
type server struct {
	*sockettest.Pipes
	local *dirstore.Store
	disk  *faultfs.FS
}

func serve(t *testing.T, o objecthttp.ServerOptions) *server {
	t.Helper()
	s := &server{Pipes: sockettest.Listen(), disk: faultfs.New()}
	var err error
	s.local, err = dirstore.Open(dirstore.Options{FS: s.disk, Dir: "cold"})
	if err != nil {
		t.Fatal(err)
	}
	o.Bucket, o.Idle = s.local, idle
	http := objecthttp.NewServer(o)
	done := make(chan error, 1)
	go func() { done <- http.Serve(s.Pipes) }()
	t.Cleanup(func() {
		if err := errors.Join(http.Close(), <-done); err != nil {
			t.Error(err)
		}
	})
	return s
}

func client(t *testing.T, dial func(context.Context, string) (net.Conn, error)) *objecthttp.Client {
	c := objecthttp.NewClient(objecthttp.ClientOptions{Dial: dial, Idle: idle})
	t.Cleanup(c.Close)
	return c
}

func put(t *testing.T, c *objecthttp.Client, key, content string) error {
	t.Helper()
	return c.Put(t.Context(), "2", key, int64(len(content)), bytes.NewReader([]byte(content)))
}

// holds says whether a bucket has an object with this content.
func holds(t *testing.T, b objstore.Store, key, content string) bool {
	t.Helper()
	dst := make([]byte, len(content))
	object, err := b.Stat(t.Context(), key)
	if err != nil || object.Size != int64(len(content)) {
		return false
	}
	if _, err := b.Get(t.Context(), key, dst, 0); err != nil && err != io.EOF {
		t.Fatal(err)
	}
	return string(dst) == content
}

// atPeer is the bucket of one peer, as a objstore.Store.
type atPeer struct {
	*objecthttp.Client
	local objstore.Store // serves List, which is never sent to peers
}

func (a atPeer) Put(ctx context.Context, key string, parts ...[]byte) error {
	content := bytes.Join(parts, nil)
	return a.Client.Put(ctx, "2", key, int64(len(content)), bytes.NewReader(content))
}

func (a atPeer) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	return a.Client.Get(ctx, "2", key, dst, offset)
}

func (a atPeer) Stat(ctx context.Context, key string) (objstore.Object, error) {
	return a.Client.Stat(ctx, "2", key)
}

func (a atPeer) Delete(ctx context.Context, key string) error { return a.Client.Delete(ctx, "2", key) }

func (a atPeer) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return a.local.List(ctx, prefix)
}
