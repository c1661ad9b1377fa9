package follow

import (
	"context"
	"time"

	"ursula/core/awareness"
	"ursula/core/base/dirty"
	"ursula/core/stream"
)

// ChannelStart says where a client begins to read an awareness channel.
type ChannelStart struct {
	Key  awareness.Key
	From uint64
}

// listener holds a List's state for one awareness channel.
type listener struct {
	ChannelStart
	reader  *awareness.Reader // nil unless the channel is open
	tried   bool              // an attempt to open it has ended
	delayed bool              // the client was sent a "delayed" event
	done    bool
}

func (ln *listener) size() int { return len(ln.Key.Stream) + len(ln.Key.Channel) }

// channels serves the awareness channels of a List, on the List's goroutine. It opens them in the
// background.
type channels struct {
	list      *List
	listeners []*listener // up to half of the listeners may be done
	open      int         // number of listeners that are not done

	waiting []*listener // listeners waiting to be opened
	opening int
	opened  chan opened
	woken   *dirty.Set[*listener]
	failed  []*listener
	retry   <-chan time.Time // nil while failed is empty
}

type opened struct {
	listener *listener
	reader   *awareness.Reader
	err      error
}

func (cs *channels) add(start ChannelStart) {
	if cs.woken == nil {
		cs.opened, cs.woken = make(chan opened, maxReads), dirty.NewSet[*listener]()
	}
	ln, l := &listener{ChannelStart: start}, cs.list
	cs.listeners, cs.waiting, cs.open = append(cs.listeners, ln), append(cs.waiting, ln), cs.open+1
	l.open, l.untried = Size{l.open.Streams + 1, l.open.NameBytes + ln.size()}, l.untried+1
}

// signal is ready when an awareness channel has changed. It is nil for a List without channels.
func (cs *channels) signal() <-chan struct{} {
	if cs.woken == nil {
		return nil
	}
	return cs.woken.Kicked()
}

// start opens waiting channels in the background, up to maxReads at a time. The caller passes each
// result from cs.opened to takeOpened.
func (cs *channels) start(ctx context.Context) {
	for len(cs.waiting) > 0 && cs.opening < maxReads && ctx.Err() == nil {
		ln, l := cs.waiting[0], cs.list
		cs.waiting = cs.waiting[1:]
		if len(cs.waiting) == 0 {
			cs.waiting = nil
		}
		if !cs.mayRead(ln) {
			continue
		}
		cs.opening++
		read := awareness.Read{Client: l.client.Name, Key: ln.Key, From: ln.From, Wake: func() { cs.woken.Mark(ln) }}
		go func() {
			o := opened{listener: ln}
			o.err = l.server.inTurn(ctx, l.client, func() (err error) {
				o.reader, err = l.server.options.Awareness.Open(ctx, read)
				return err
			})
			cs.opened <- o
		}()
	}
}

func (cs *channels) takeOpened(ctx context.Context, o opened) {
	cs.opening--
	ln := o.listener
	ln.reader = o.reader
	switch {
	case ctx.Err() != nil:
		ln.close()
	case o.err != nil:
		cs.fail(ln, o.err)
	case cs.mayRead(ln):
		cs.markTried(ln)
		ln.delayed = false
		cs.send(ln, awareness.Message{Position: ln.reader.Position()})
		cs.woken.Mark(ln)
	}
}

// messageBytes is the size of an awareness.Message without its data.
const messageBytes = 40

// deliver sends up to turnBytes of new messages from each woken channel.
func (cs *channels) deliver(ctx context.Context) {
	for ln := range cs.woken.Take() {
		if ln.reader == nil || ctx.Err() != nil || !cs.mayRead(ln) {
			continue
		}
		batch := ln.reader.Next(turnBytes)
		release, err := cs.list.client.Reserve(ctx, 2*int64(batch.Bytes)+messageBytes*int64(cap(batch.Messages)))
		if err != nil {
			cs.fail(ln, err)
			continue
		}
		for _, m := range batch.Messages {
			cs.send(ln, m)
		}
		release()
		if batch.More {
			cs.woken.Mark(ln)
		} else if batch.Dropped { // opening it again shows whether its stream still exists
			ln.close()
			cs.waiting = append(cs.waiting, ln)
		}
	}
}

// channelMessage is the JSON data of the SSE event "awareness".
type channelMessage struct {
	Stream  string `json:"stream_id"`
	Channel string `json:"awareness"`
	Next    string `json:"next_offset"`
	Data    []byte `json:"base64,omitempty"`
	AgeMs   int64  `json:"age_ms,omitempty"`
}

func (cs *channels) send(ln *listener, m awareness.Message) {
	ln.From = m.Position
	cs.list.conn.event("awareness", channelMessage{ln.Key.Stream.Path(), ln.Key.Channel, stream.Offset{Position: m.Position}.String(), m.Data, m.Age.Milliseconds()})
}

// mayRead is List.mayRead for a channel.
func (cs *channels) mayRead(ln *listener) bool {
	conn := cs.list.conn
	err := conn.MayRead(ln.Key.Stream)
	switch {
	case err == nil:
		return true
	case conn.MayFollow() != nil:
		conn.end()
	default:
		cs.fail(ln, err)
	}
	return false
}

// checkAll drops the open channels that the client may no longer read. The others are checked when
// they are opened.
func (cs *channels) checkAll(ctx context.Context) {
	for _, ln := range cs.listeners {
		if ln.reader != nil && ctx.Err() == nil {
			cs.mayRead(ln)
		}
	}
}

// fail reports an error to the client. It schedules a retry if the error is temporary, and
// otherwise drops the channel.
func (cs *channels) fail(ln *listener, err error) {
	l := cs.list
	f := failure{Stream: ln.Key.Stream.Path(), Channel: ln.Key.Channel, Problem: l.server.options.Explain(ln.Key.Stream, err)}
	ln.close()
	cs.markTried(ln)
	if !f.Temporary {
		cs.drop(ln)
		l.conn.event("error", f)
		return
	}
	if !ln.delayed {
		l.conn.event("delayed", f)
	}
	ln.delayed, cs.failed = true, append(cs.failed, ln)
	if cs.retry == nil {
		cs.retry = time.After(retryEvery)
	}
}

func (cs *channels) retryFailed() {
	cs.waiting, cs.failed, cs.retry = append(cs.waiting, cs.failed...), nil, nil
}

func (cs *channels) markTried(ln *listener) {
	if !ln.tried {
		ln.tried = true
		cs.list.untried--
	}
}

func (cs *channels) drop(ln *listener) {
	l := cs.list
	ln.done, l.open = true, Size{l.open.Streams - 1, l.open.NameBytes - ln.size()}
	l.client.Shrink(l.open)
	cs.open--
	if cs.open <= len(cs.listeners)/2 {
		var open []*listener // a new slice, because checkAll may be reading the old one
		for _, ln := range cs.listeners {
			if !ln.done {
				open = append(open, ln)
			}
		}
		cs.listeners = open
	}
}

// close closes all channels. Call it only after the context of cs.start has been canceled.
func (cs *channels) close() {
	for ; cs.opening > 0; cs.opening-- {
		o := <-cs.opened
		o.listener.reader = o.reader
	}
	for _, ln := range cs.listeners {
		ln.close()
	}
}

func (ln *listener) close() {
	if ln.reader != nil {
		ln.reader.Close()
		ln.reader = nil
	}
}
