package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"ursula/core/base/formats"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

func TestDefaultGroupsSpreadOverThreeNodes(t *testing.T) {
	for cores, want := range map[int]int{1: 3, 2: 3, 3: 3, 4: 6, 8: 9, 16: 18, 64: 66} {
		if got := groupsFor(cores); got != want {
			t.Errorf("%d cores: %d groups, want %d", cores, got, want)
		}
	}
}

func TestANewerIdentityIsNotDamaged(t *testing.T) {
	id := NodeIdentity{Version: newestVersion, NodeID: "1", Groups: 3}
	id.Checksum = id.sum()
	encoded, err := json.Marshal(id)
	if err != nil {
		t.Fatal(err)
	}
	onlyVersion := strings.Replace(string(encoded), fmt.Sprint(`"version":`, newestVersion), fmt.Sprint(`"version":`, newestVersion+1), 1)
	for content, want := range map[string]error{
		onlyVersion: ErrDamaged,
		fmt.Sprintf(`{"version":%d,"added":true,"checksum":1}`, newestVersion+1): formats.ErrNewer,
		fmt.Sprintf(`{"version":%d,"checksum":"longer"}`, newestVersion+1):       formats.ErrNewer,
	} {
		files := faultfs.New()
		if err := errors.Join(files.MkdirAll("d"), vfs.ReplaceFile(files, IdentityPath("d"), []byte(content))); err != nil {
			t.Fatal(err)
		}
		if _, err := Inspect(files, "d"); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", content, err, want)
		}
	}
}
