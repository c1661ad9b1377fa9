package httpapi

import (
	"context"
	"sync/atomic"
	"testing"

	"ursula/core/store"
	"ursula/core/stream"
)

// aged tells what was 75 seconds ago.
type aged struct{ store.Reader }

func (a aged) Head(ctx context.Context, name stream.Name) (stream.Info, error) {
	info, err := a.Reader.Head(ctx, name)
	info.Age = 75
	return info, err
}

func (a aged) Read(ctx context.Context, name stream.Name, r store.ReadRequest) (*store.Page, error) {
	page, err := a.Reader.Read(ctx, name, r)
	if err == nil {
		page.Info.Age = 75
	}
	return page, err
}

func TestAnOldAnswerTellsItsAge(t *testing.T) {
	s := serve(t, func(o *Options) { o.Reader = aged{o.Reader} })
	s.create("s", "text/plain", "hello")
	s.expect(s.do("HEAD", "s", ""), 200, "Age", "75", hStreamNextOffset, offset(5))
	r := s.do("GET", "s", "")
	s.expect(r, 200, "Age", "75", hStreamNextOffset, offset(5), hStreamUpToDate, "")
	s.expect(s.do("GET", "s", "", "If-None-Match", r.header.Get("Etag")), 304, "Age", "75", hStreamUpToDate, "")
	s.push("s", "", "", true)
	s.expect(s.do("GET", "s", ""), 200, "Age", "75", hStreamClosed, "true", hStreamUpToDate, "")
}

// behind answers the first read as of a time when the stream had three bytes.
type behind struct {
	store.Reader
	asked atomic.Int32
}

func (b *behind) Read(ctx context.Context, name stream.Name, r store.ReadRequest) (*store.Page, error) {
	if b.asked.Add(1) > 1 {
		return b.Reader.Read(ctx, name, r)
	}
	r.Max = 3
	page, err := b.Reader.Read(ctx, name, r)
	if err == nil {
		page.Info.Age, page.AtTail = 75, true
	}
	return page, err
}

// What follows an old page was published before the reader came, so no event tells it.
func TestLiveReadersReadOnAfterAnOldPage(t *testing.T) {
	s := serve(t, func(o *Options) { o.Reader = &behind{Reader: o.Reader} })
	s.create("s", "text/plain", "oldnew")
	_, r := s.tail("s?live=sse&offset=-1")
	r.expect("data", "old")
	r.expect("control", control(3, ""))
	r.expect("data", "new")
	r.expect("control", control(6, upToDate))
}
