package integration

import (
	"go/ast"
	"os"
	"path"
	"strings"
	"testing"
)

// A stale line would move a renamed test back into `make test`, and a mistyped package would fail
// only in `make test-rest`.
func TestTheListOfSlowTestsIsCurrent(t *testing.T) {
	exists := make(map[string]bool)
	for _, file := range sourceTree(t) {
		if !file.test {
			continue
		}
		pkg := strings.TrimPrefix(file.pkg, "ursula/")
		exists[pkg] = true
		for tree := pkg; tree != "."; tree = path.Dir(tree) {
			exists[tree+"/..."] = true
		}
		for _, decl := range file.syntax.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && strings.HasPrefix(f.Name.Name, "Test") {
				exists[pkg+" "+f.Name.Name] = true
			}
		}
	}
	list, err := os.ReadFile("slow-tests.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(list), "\n") {
		if line != "" && line[0] != '#' && !exists[line] {
			t.Errorf("slow-tests.txt lists %q, which is neither a package with tests nor a test", line)
		}
	}
}
