package state

import (
	"testing"

	"ursula/core/subscription/wake"
)

// See Cursor.After.
func TestAListingOfAllStreamsIncludesThoseThatOnlyTheClockHides(t *testing.T) {
	b, err := Backlog{}.BeginListing(new(Machine), wake.Bookmark{}, func() (wake.Blocks, error) { return wake.Blocks{}, nil })
	if err != nil || b.Listing.Cursor.After == nil {
		t.Errorf("the listing begins at %+v: %v", b.Listing, err)
	}
}
