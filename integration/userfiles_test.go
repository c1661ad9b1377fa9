package integration

import (
	"os"
	"regexp"
	"testing"
)

// rawReaders lists the source files that read a file without core/base/textfile, each with the
// reason.
func rawReaders() map[string]string {
	return map[string]string{
		"cmd/ursula/accesspolicy/files.go":   "the parsers decode, because a key file may be binary",
		"control/agent/host/files.go":        "programs",
		"control/agent/host/objects.go":      "programs",
		"cmd/ursula/filecheck/filecheck.go":  "the parsers decode",
		"cmd/ursula/tokencmd/revoke.go":      "tokenfile.Parse decodes, and revoke keeps the encoding of the file",
		"cmd/ursula/tokencmd/tokencmd.go":    "signedurl.ParseKeys decodes, and new appends in the encoding of the file",
		"infra/userfile/userfile.go":         "its callers decode, and may keep the encoding of the file",
		"core/base/textfile/textfile.go":     "the reader itself",
		"infra/aws/remotefile/remotefile.go": "copies are exact, and are decoded where they are used",
	}
}

func TestFilesThatPeopleWriteGoThroughTextfile(t *testing.T) {
	raw := regexp.MustCompile(`\b(os\.(ReadFile|Open)|tls\.LoadX509KeyPair)\(|\.ReadInConfig\(`)
	for _, file := range sourceTree(t) {
		if file.test || matchesAny([]string{"ursula/integration/...", "ursula/infra/release/...", "ursula/infra/bench/...", "ursula/docs/..."}, file.pkg) {
			continue
		}
		source, err := os.ReadFile("../" + file.path)
		if err != nil {
			t.Fatal(err)
		}
		if call := raw.Find(source); call != nil && rawReaders()[file.path] == "" {
			t.Errorf("%s calls %s): use textfile.Read for text that people write, or add the file to rawReaders", file.path, call)
		}
	}
}
