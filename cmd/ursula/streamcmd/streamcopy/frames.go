package streamcopy

import "encoding/binary"

// maxFrame is the largest length that counts as that of a Yjs update.
const maxFrame = 32 << 20

// frames finds the ends of the lib0 frames of a Yjs document: each is an update after its length.
// The provider decodes each response alone, and a bucket with the setting yjs ends responses
// between appends, so appends must end between frames. Other data may look like frames, which does
// no harm.
type frames struct {
	active  bool       // the content may be a document
	ends    boundaries // ends of frames that have not been written
	scanned int64      // position of the next byte
	header  []byte     // bytes of the current frame's length prefix seen so far
	missing int64      // bytes of the current frame's update
}

// scan takes content at a position, part of which it may have had before. last says that an append
// ends with it.
func (f *frames) scan(position int64, data []byte, last bool) {
	if !f.active || f.scanned > position+int64(len(data)) {
		return
	}
	for data = data[f.scanned-position:]; len(data) > 0; {
		n := min(max(f.missing, 1), int64(len(data)))
		f.scanned += n
		if f.missing > 0 {
			f.missing -= n
			if f.missing == 0 {
				f.ends = append(f.ends, f.scanned)
			}
		} else if data[0] >= 0x80 && len(f.header)+1 < binary.MaxVarintLen32 {
			f.header = append(f.header, data[0])
		} else {
			size, _ := binary.Uvarint(append(f.header, data[0]))
			f.missing, f.header = int64(size), nil
			if size == 0 || size > maxFrame {
				*f = frames{}
				return
			}
		}
		data = data[n:]
	}
	if last && (f.missing > 0 || f.header != nil) {
		*f = frames{}
	}
}

// whole returns how many of n bytes at a position do not leave a frame incomplete.
func (f *frames) whole(position int64, n int) int {
	if !f.active {
		return n
	}
	within := f.ends[:len(f.ends)-len(f.ends.after(position+int64(n)))]
	return int(max(within.last(), position) - position)
}

// forget drops the ends up to a position.
func (f *frames) forget(position int64) { f.ends = append(boundaries(nil), f.ends.after(position)...) }
