package bench

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mrand "math/rand/v2"
	"strconv"
)

// answer is the content of one stream. Each token has the text at its own position in the pool, so
// a reader knows what must come next, and tokens need no numbers, which a compressor would shrink
// more than text.
type answer struct {
	tokens *payloads
	batch  int
	chat   bool // see TokenShape.Chat
	start  int  // position of the first token

	// Names are as long and as random as an application's, because they are a large part of a
	// token's traffic.
	path, producer string
}

func newAnswer(t Target, tokens *payloads, shape TokenShape) answer {
	a := answer{tokens: tokens, batch: shape.batch(), chat: shape.Chat, start: mrand.IntN(poolSize)}
	name, producer := plainNames()
	if shape.Chat {
		name, producer = chatNames()
	}
	a.path, a.producer = t.path+"/"+name, producer
	return a
}

// plainNames returns the name of a new stream and the id of its producer. The name has no slash,
// because some servers allow none within a bucket.
func plainNames() (stream, producer string) {
	var id [32]byte
	_, _ = rand.Read(id[:])
	return "chats-" + formatUUID(id[:16]), fmt.Sprintf("%x", id[16:])
}

func formatUUID(id []byte) string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:16])
}

const mediaJSON = "application/json"

// inArray reports whether the body of an append is an array of tokens.
func (a answer) inArray() bool { return a.batch > 1 || a.chat }

// blank returns the body of an append without its tokens.
func (a answer) blank() []byte {
	if !a.inArray() {
		return make([]byte, a.tokens.size)
	}
	body := bytes.Repeat([]byte(","), a.batch*(a.tokens.size+1)+1)
	body[0], body[len(body)-1] = '[', ']'
	return body
}

// fill writes the tokens of append number n into the blank body with which request ends.
func (a answer) fill(request []byte, n int) {
	at := len(request) - a.tokens.size
	if a.inArray() {
		at = len(request) - a.batch*(a.tokens.size+1)
	}
	for i := range a.batch {
		a.token(request[at+i*(a.tokens.size+1):], n*a.batch+i)
	}
}

func (a answer) token(into []byte, n int) {
	a.tokens.put(into, a.start+n*a.tokens.size)
	if a.chat {
		numberChunk(into[:a.tokens.size], a.start+n) // answers begin at different times
	}
}

func (a answer) create(c *conn) error {
	return expect(c, request("PUT", c.host, a.path, nil, contentType(mediaJSON)))
}

// tokenChecker finds an answer's tokens in what a reader receives, whatever surrounds them.
type tokenChecker struct {
	answer
	seen       int
	rest, want []byte
}

// check takes the next bytes, which may end anywhere.
func (c *tokenChecker) check(data []byte) error {
	if c.want == nil {
		c.want = make([]byte, c.tokens.size)
	}
	if len(c.rest) > 0 {
		c.rest = append(c.rest, data...)
		data = c.rest
	}
	for {
		at := bytes.Index(data, []byte(jsonPrefix))
		if at < 0 { // a token has no line feed
			at = max(bytes.LastIndexByte(data, '\n')+1, len(data)-len(jsonPrefix))
		}
		data = data[at:]
		if len(data) < len(c.want) {
			c.rest = append(c.rest[:0], data...)
			return nil
		}
		c.token(c.want, c.seen)
		if !bytes.HasPrefix(data, c.want) {
			return fmt.Errorf("token %d is lost, repeated or out of order: got %.60q, want %.60q", c.seen, data, c.want)
		}
		c.seen++
		data = data[len(c.want):]
	}
}

// appends returns the number of appends that have arrived whole.
func (c *tokenChecker) appends() int { return c.seen / c.batch }

// unchunker decodes a chunked body as it arrives. The reader of net/http would need a goroutine.
type unchunker struct {
	left int    // bytes of the current chunk
	line []byte // partial line between two chunks
}

// decode returns the content of the next bytes, and overwrites them with it.
func (u *unchunker) decode(data []byte) ([]byte, error) {
	content := data[:0]
	for len(data) > 0 {
		if n := min(u.left, len(data)); n > 0 {
			content, data, u.left = append(content, data[:n]...), data[n:], u.left-n
			continue
		}
		part, rest, whole := bytes.Cut(data, []byte("\n"))
		u.line, data = append(u.line, part...), rest
		if !whole {
			break
		}
		if line := bytes.TrimSpace(u.line); len(line) > 0 {
			size, err := strconv.ParseUint(string(line), 16, 31)
			if err != nil {
				return nil, fmt.Errorf("size of a chunk: %w", err)
			}
			if size == 0 {
				return nil, errRotated
			}
			u.left = int(size)
		}
		u.line = u.line[:0]
	}
	return content, nil
}

// countAcks counts the acknowledgements at the start of data, and returns the incomplete rest.
func countAcks(data []byte, nats bool) (acks int, rest []byte, err error) {
	end, ack := []byte("\r\n\r\n"), []byte("HTTP/1.1 2") // which has no body
	if nats {
		end, ack = []byte("\r\n"), []byte(`{"stream"`)
	}
	for {
		reply, rest, whole := bytes.Cut(data, end)
		switch {
		case !whole:
			return acks, data, nil
		case bytes.HasPrefix(reply, ack):
			acks++
		case !nats || bytes.HasPrefix(reply, []byte(`{"error"`)) || bytes.HasPrefix(reply, []byte("NATS/")) || bytes.HasPrefix(reply, []byte("-ERR")):
			return acks, nil, fmt.Errorf("an append was refused: %.120q", reply)
		}
		data = rest
	}
}

// tokenClients are the connections of one stream's writer and reader.
type tokenClients struct {
	writer link
	call   *call // one request for each of the writer's connections
	reader *conn
	events head // head of the reader's response
}

func (c tokenClients) close() {
	c.writer.close()
	if c.reader != nil {
		c.reader.close()
	}
}

// openHTTP creates stream i. Its requests have the headers that a load balancer adds.
func (c *tokenClients) openHTTP(ctx context.Context, t Target, a answer, i int) (err error) {
	if t.nodes[0].tls != nil {
		return errors.New("tokens are not measured over https")
	}
	setup, err := t.dial(ctx, i)
	if err != nil {
		return err
	}
	defer setup.close()
	if err := t.manage(ctx, setup, "PUT", a.path, nil, contentType(mediaJSON)); err != nil {
		return err
	}
	t = t.serving(a.path)
	fields := append(producerFields(a.producer), contentType(mediaJSON), field{"X-Forwarded-For", "192.0.2.7"}, field{"X-Forwarded-Proto", "https"})
	if a.chat {
		fields = append(fields, fetchFields()...)
	}
	c.call = newCall(t, "POST", a.path, a.blank(), fields...).numbered()
	c.writer, err = t.link(ctx)
	if err != nil {
		return err
	}
	c.reader, err = t.dial(ctx, i)
	if err != nil {
		return err
	}
	c.events, err = c.reader.requestEvents(a.path, "-1")
	return err
}

// openNATS gives stream i a subject, and a consumer with the settings of an ordered one. Message
// ids stand for the producer's headers. The nodes of the writer and the reader, and the JetStream,
// occur in all combinations.
func (c *tokenClients) openNATS(ctx context.Context, t Target, a answer, run string, i int) error {
	n := len(t.nodes)
	stream, acks, deliveries := t.jetStream(run, i/n), fmt.Sprintf("a.%s.%d", run, i), fmt.Sprintf("d.%s.%d", run, i)
	header, body := fmt.Sprintf("NATS/1.0\r\nNats-Msg-Id: %d-%*d\r\n\r\n", i, seqWidth, 0), a.blank()
	request := fmt.Appendf(nil, "HPUB %s.%d %s %d %d\r\n%s%s\r\n", stream, i, acks, len(header), len(header)+len(body), header, body)
	seqEnd := bytes.Index(request, []byte("\r\n\r\n"))
	c.call = &call{requests: [][]byte{request}, seqFields: []digits{request[seqEnd-seqWidth : seqEnd]}, trailer: len("\r\n")}
	writer, err := dialNATS(ctx, t.nodes[(i+i/n)%n], acks)
	if err != nil {
		return err
	}
	c.writer = link{writer}
	c.reader, err = dialNATS(ctx, t.nodes[i%n], deliveries)
	if err != nil {
		return err
	}
	return manageJetStream(ctx, t, fmt.Sprintf("CONSUMER.CREATE.%s.c%d", stream, i), fmt.Sprintf(
		`{"stream_name":%q,"config":{"name":"c%d","filter_subject":"%[1]s.%[2]d","deliver_subject":%q,"ack_policy":"none",`+
			`"deliver_policy":"new","max_deliver":1,"mem_storage":true,"num_replicas":1,"inactive_threshold":300000000000}}`, stream, i, deliveries))
}
