package clients

import (
	"errors"
	"net/http"
	"testing"

	"ursula/integration/lib/wire"
)

// TestWrongDigestsAreFound has a node name the digest of other bytes, and of the same from
// elsewhere.
func TestWrongDigestsAreFound(t *testing.T) {
	reply := wire.Reply{Header: http.Header{}, Body: []byte("common words")}
	reply.Header.Set(digest, wire.Digest([]byte("words")))
	for start, want := range map[string]error{"7_10": nil, "6_10": errDigest, "99_10": errDigest} {
		reply.Header.Set(digestStart, start)
		if err := checkDigest(reply); !errors.Is(err, want) {
			t.Errorf("from %s: %v, want %v", start, err, want)
		}
	}
	if reply.Header.Del(digestStart); checkDigest(reply) == nil {
		t.Error("without a digest nothing is wrong")
	}
}
