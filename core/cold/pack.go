package cold

import (
	"ursula/core/cold/coldobject"
	"ursula/core/stream"
)

// rangesOf returns chunks as ranges of a cold object.
func rangesOf(chunks []Chunk) []coldobject.Range {
	ranges := make([]coldobject.Range, len(chunks))
	for i, c := range chunks {
		ranges[i] = coldobject.Range{Name: c.Name, ID: c.ID, From: c.From, To: c.To, Parts: c.Parts, Ends: c.recordEnds()}
	}
	return ranges
}

// pack makes a cold object of ranges, and the command that records it.
func pack(id coldobject.ID, ranges []coldobject.Range) (*coldobject.Object, stream.Flush, error) {
	s, err := coldobject.Build(id, ranges)
	if err != nil {
		return nil, stream.Flush{}, err
	}
	f := stream.Flush{Object: id.Object, Size: s.Size, Ranges: make([]stream.FlushedRange, 0, len(ranges))}
	for i, r := range ranges {
		if r.Name != tableName {
			f.Ranges = append(f.Ranges, stream.FlushedRange{Name: r.Name, ID: r.ID, From: r.From, To: r.To, Offset: s.Offsets[i]})
		}
	}
	return s, f, nil
}

func payload(f stream.Flush) int64 {
	var n uint64
	for _, r := range f.Ranges {
		n += r.To - r.From
	}
	return int64(n)
}
