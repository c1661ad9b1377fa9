package certificate

import (
	"encoding/pem"
	"testing"
)

func TestAHugePrivateKeyIsRefusedBeforeItIsChecked(t *testing.T) {
	for size, refused := range map[int]bool{maxKeyBytes: false, maxKeyBytes + 1: true} {
		text := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: make([]byte, size)})
		if err := checkKeySize(text); (err != nil) != refused {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}
