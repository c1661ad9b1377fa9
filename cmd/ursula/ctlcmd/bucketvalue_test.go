package ctlcmd

import (
	"slices"
	"strings"
	"testing"
)

func TestBucketSettingsTakeUnits(t *testing.T) {
	p, err := properties([]string{"keep_bytes=512Mi", "keep_days=2w", "max_bytes=10GB", "max_streams=5", "public_read=null", "ttl_seconds=1d12h"})
	want := []string{"keep_bytes=536870912", "keep_days=14", "max_bytes=10000000000", "max_streams=5", "public_read=null", "ttl_seconds=129600"}
	if err != nil || !slices.Equal(assignments(p), want) {
		t.Errorf("%q, %v", assignments(p), err)
	}
	for args, want := range map[string]string{
		"keep_days=36h": `keep_days: "36h" is not a whole number of days`, "ttl_seconds=1500ms": "whole number of seconds",
		"max_bytes=1G": "ambiguous", "max_streams=1kB": "not a number", "max_bytes": "not SETTING=VALUE",
		"keep_days=1 Keep_Days=2": "keep_days is given twice, as 1 and 2",
	} {
		if _, err := properties(strings.Fields(args)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}

func TestNamesOfSettingsIgnoreCase(t *testing.T) {
	p, err := properties([]string{"\uFEFFYjs=true", "KEEP_DAYS=2w"})
	if err != nil || !slices.Equal(assignments(p), []string{"keep_days=14", "yjs=true"}) || len(retention(p)) != 1 {
		t.Errorf("%q, %v", assignments(p), err)
	}
}
