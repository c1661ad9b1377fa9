package server

import (
	"errors"
	"testing"

	"ursula/core/cold/coldobject"
)

// TestEdgesReadColdObjectsOnly keeps the admin secret, which is in other objects, from edges.
func TestEdgesReadColdObjectsOnly(t *testing.T) {
	objects := readOnly{answering{reads: new(int)}}
	id := coldobject.ID{Group: 1, Object: 2}
	for key, allowed := range map[string]bool{id.Key(): true, id.PrivateKey(): false, "g00001/root.json": false} {
		if _, err := objects.Get(t.Context(), key, make([]byte, 1), 0); (err == nil) != allowed {
			t.Errorf("read %s: %v", key, err)
		}
		if _, err := objects.Stat(t.Context(), key); errors.Is(err, errPrivate) == allowed {
			t.Errorf("look at %s: %v", key, err)
		}
	}
}
