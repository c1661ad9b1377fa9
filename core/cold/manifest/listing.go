package manifest

// MaxListing is the Root.Listing of a group that should get no further streams. One table with that
// listing takes a third of MaxRoot (see TableWriter.scale), which leaves room for changes.
//
// It is more than twice MaxRoot, which is the most that releases without growing blocks could list.
const MaxListing = listedStep*(1<<maxDoublings-1) + (MaxRoot/3-maxDoublings*listedStep)<<maxDoublings

// Listing measures how much the root has to list: the bytes that it would take for all tables if
// their blocks did not grow. That depends on the names as much as on the size of the entries, but
// not on how the entries are divided into tables, or on the release that wrote them.
func (r *Root) Listing() (bytes int64) {
	for _, t := range r.Tables {
		for _, b := range t.Blocks {
			first := int64(encodedLength(b.First))
			unscaled := max(BlockSize, (first-shortSeparator)*blockPerByte)
			bytes += ((first+blockOverhead)*int64(b.Length) + unscaled/2) / unscaled
		}
	}
	return bytes
}
