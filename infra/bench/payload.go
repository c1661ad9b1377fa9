package bench

import (
	"fmt"
	"math/rand/v2"
	"mime"
)

// A JSON payload is one message of a model's answer, with random text.
const (
	jsonPrefix = `{"type":"text-delta","id":"0","delta":"`
	jsonSuffix = `"}`
	jsonText   = "abcdefghijklmnopqrstuvwxyz    ,."
)

// poolSize is large enough that payloads in one block of a compressor rarely overlap.
const poolSize = 4 << 20

// payloads gives each append different bytes. A server that compresses would store almost nothing
// of a repeated payload. The bytes are copied from a pool, which costs less than generating them.
// It may be used concurrently.
type payloads struct {
	size           int
	prefix, suffix string
	pool           []byte
}

func newPayloads(contentType string, size int) (*payloads, error) {
	mediaType, _, err := mime.ParseMediaType(contentType)
	if err != nil {
		return nil, fmt.Errorf("content type %q: %w", contentType, err)
	}
	p := &payloads{size: size, pool: make([]byte, poolSize+max(size, 0))}
	_, _ = rand.NewChaCha8([32]byte{}).Read(p.pool)
	if mediaType == "application/json" {
		p.prefix, p.suffix = jsonPrefix, jsonSuffix
		for i, b := range p.pool {
			p.pool[i] = jsonText[int(b)%len(jsonText)]
		}
	}
	if least := len(p.prefix) + len(p.suffix); size < least {
		return nil, fmt.Errorf("a payload of %s needs at least %d bytes", mediaType, least)
	}
	return p, nil
}

// fill overwrites the last p.size bytes of request with a new payload.
func (p *payloads) fill(request []byte) { p.put(request[len(request)-p.size:], rand.IntN(poolSize)) }

// put writes the payload whose text begins at a position of the pool.
func (p *payloads) put(body []byte, position int) {
	from, to := copy(body, p.prefix), p.size-len(p.suffix)
	copy(body[from:to], p.pool[position%poolSize:])
	copy(body[to:], p.suffix)
}
