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
		"cmd/ursula/accesspolicy/files.go":   "it watches the open file, which it reads with textfile.ReadOpen",
		"cmd/ursula/streamcmd/copy.go":       "a list of streams has a limit of its own",
		"control/agent/host/files.go":        "programs",
		"control/agent/host/objects.go":      "programs",
		"infra/userfile/userfile.go":         "its callers decode, and may keep the encoding of the file",
		"core/base/textfile/read.go":         "the reader itself",
		"core/storage/vfs/identify_linux.go": "the kernel writes the ID of a boot",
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
			t.Errorf("%s calls %s): use textfile.Read or ReadRaw, which are bounded, for files that people write, or add the file to rawReaders", file.path, call)
		}
	}
}

func TestTOMLIsDecodedOnlyByTomlfile(t *testing.T) {
	unbounded := regexp.MustCompile(`\btoml\.(Unmarshal|NewDecoder)\(|\.(Read|Merge)Config\(`)
	for _, file := range sourceTree(t) {
		if file.test || matchesAny([]string{"ursula/integration/...", "ursula/core/base/tomlfile"}, file.pkg) {
			continue
		}
		source, err := os.ReadFile("../" + file.path)
		if err != nil {
			t.Fatal(err)
		}
		if call := unbounded.Find(source); call != nil {
			t.Errorf("%s calls %s): use package tomlfile, which bounds time and memory", file.path, call)
		}
	}
}
