package storecmd

import (
	"strings"
	"testing"

	"ursula/cmd/ursula/coldstore"
	"ursula/core/node"
)

func TestSuggestedCommandsAreQuoted(t *testing.T) {
	for flags, store := range map[string]coldstore.Description{
		"dir:/mnt/cold":       {URL: "dir:/mnt/cold"},
		"'dir:/My Disk/cold'": {URL: "dir:/My Disk/cold"},
		"s3://b/p --s3-endpoint 'http://[::1]:9000' --s3-region eu-1 --s3-path-style": {
			URL: "s3://b/p", S3: coldstore.S3{Endpoint: "http://[::1]:9000", Region: "eu-1", PathStyle: true},
		},
	} {
		var out strings.Builder
		printUnchecked(&out, earlierObjects, store)
		if err := printNextStep(&out, node.Options{Dir: "/Ann's $HOME", NodeID: "a"}, store); err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{
			" ursula ctl cold verify --from " + flags + "\n",
			` ursula serve --data '/Ann'\''s $HOME' --cold ` + flags + " --node-id a\n",
		} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("%q lacks %q", &out, want)
			}
		}
	}
}
