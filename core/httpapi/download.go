package httpapi

import (
	"net/http"

	"ursula/core/httpapi/writev"
	"ursula/core/httpapi/zerocopy"
	"ursula/core/store"
)

// minBurst is the fewest remaining bytes of a page for which a writev.Burst is worth setting up.
const minBurst = 1 << 20

// download writes one page to a client, one store.Piece at a time. For a large page of often-read
// data, it uses a burst: zero-copy writes with a larger socket send queue (see writev.Burst).
type download struct {
	sender
	bursts *writev.Bursts // nil if the body is compressed or NDJSON, or a burst was tried already
	burst  *writev.Burst
}

// send writes parts, the encoding of the page's current piece.
func (d *download) send(page *store.Page, parts [][]byte) error {
	if page.Offsets && (&store.Piece{Parts: parts}).Size() > progressStep {
		// The parts may hold one append that spans many pieces.
		for _, part := range parts {
			if _, err := d.Write(part); err != nil {
				return err
			}
		}
		return nil
	}
	d.mem.markProgress(d.client)
	if d.bursts != nil && zerocopy.CountCopy(parts, page.Blocks) && page.Remaining() >= minBurst {
		d.burst, d.bursts = d.bursts.Begin(d.conn, drainCheck(d.w, d.client, *d.mem)), nil
	}
	if d.burst == nil {
		return d.conn.Send(d.w, parts)
	}
	if page.Last() {
		// End the burst first: aborting it later would reset the connection after a complete
		// response.
		if err := d.burst.End(); err != nil {
			return err
		}
	}
	return d.burst.Send(d.w, parts, page.Blocks)
}

// drainCheck returns the callback for pace.Drain, which waits for the socket's send queue to shrink
// after a burst. The callback records progress for each store.PieceBytes sent, so that the response
// does not count as stalled. It fails if another request has aborted the response to get its
// memory, or if the client's permission is revoked.
func drainCheck(w http.ResponseWriter, client writeDeadline, mem reservation) func(sent int) error {
	unreported := 0
	return func(sent int) error {
		unreported += sent
		if unreported >= store.PieceBytes {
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
	d.finish()
}
