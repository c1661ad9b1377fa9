package restore

import (
	"fmt"
	"strings"
	"testing"

	"ursula/core/cold/manifest"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
)

func TestABlockOfReferenceRowsIsNoLoss(t *testing.T) {
	empty, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "cold"})
	if err != nil {
		t.Fatal(err)
	}
	var table manifest.Table
	for _, first := range []string{"", "v1/a\x00r", "v1/a\x00ref1", "v1/a\x00ref5", "v1/b\x00ref1", "v1/c"} {
		table.Blocks = append(table.Blocks, manifest.Block{First: first, Object: 1, Length: 1})
	}
	_, losses, err := readableParts(t.Context(), empty, &manifest.Root{Tables: []manifest.Table{table}})
	if err != nil || len(losses) != len(table.Blocks) {
		t.Fatalf("%q, %v; want each block, because the root is no complete fallback", losses, err)
	}

	var p Plan
	if p.noteLosses(0, losses[2:3]); len(p.damage) != 0 || len(p.Repaired) != 1 {
		t.Errorf("with only rows: lost %q, repaired %q", p.damage, p.Repaired)
	}
	p = Plan{}
	p.noteLosses(0, losses)
	want := []string{
		`up to and including "v1/a"`,
		`from "v1/a" on up to and including "v1/a"`,
		`from "v1/a" on up to and including "v1/b"`,
		`from "v1/b" on before "v1/c"`,
		`from "v1/c" on`,
	}
	if len(p.damage) != len(want) || len(p.Repaired) != 0 {
		t.Fatalf("lost %q, repaired %q", p.damage, p.Repaired)
	}
	for i, names := range want {
		if !strings.HasPrefix(p.damage[i].Error(), fmt.Sprintf("group 0: streams %s may be", names)) {
			t.Errorf("%q, want %s", p.damage[i], names)
		}
	}
}
