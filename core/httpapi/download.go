package httpapi

import (
	"net/http"

	"ursula/core/httpapi/writev"
	"ursula/core/httpapi/zerocopy"
	"ursula/core/store"
)

// minBurst is the fewest remaining bytes of a page for which a burst is worth setting up.
const minBurst = 1 << 20

// download writes the pieces of one page to a client, in a burst where that pays.
type download struct {
	w      http.ResponseWriter
	conn   *writev.Conn
	client writeDeadline
	mem    *reservation
	bursts *writev.Bursts // nil if the body is not the stored bytes, or a burst was tried already
	burst  *writev.Burst
}

// send writes parts, the encoding of the page's current piece.
func (d *download) send(page *store.Page, parts [][]byte) error {
	d.mem.markProgress(d.client)
	if d.bursts != nil && zerocopy.CountCopy(parts, page.Blocks) && page.Remaining() >= minBurst {
		d.burst, d.bursts = d.bursts.Begin(d.conn, drainCheck(d.w, d.client, *d.mem)), nil
	}
	if d.burst == nil {
		return d.conn.Send(d.w, parts)
	}
	if page.Last() { // before the last bytes, so that a complete response is never reset
		if err := d.burst.End(); err != nil {
			return err
		}
	}
	return d.burst.Send(d.w, parts, page.Blocks)
}

// drainCheck returns the function that watches a response while the queue of its burst drains. As at other times, each
// piece that the client reads counts as progress, and eviction and revocation abort the response.
func drainCheck(w http.ResponseWriter, client writeDeadline, mem reservation) func(sent int) error {
	unreported := 0
	return func(sent int) error {
		if unreported += sent; unreported >= store.PieceBytes {
			unreported %= store.PieceBytes
			mem.markProgress(client)
		}
		if mem.isEvicted() {
			return errEvicted
		}
		_, err := w.Write(nil) // fails after a revocation
		return err
	}
}

func (d *download) close() {
	d.burst.Close()
	d.client.finish(d.mem)
}
