package integration

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// unseededFiles lists the files of tests that may draw values without a seed, each with the reason.
func unseededFiles() map[string]string {
	return map[string]string{
		"integration/lib/testtier/property/property.go": "it gives rapid the seed",
		"integration/sim/age/group.go":                  "a program that measures, and no test",
		"integration/sim/disk.go":                       "the seed is the virtual time",
		"integration/sim/exact/exact_test.go":           "it tests that the simulation seeds the global generator",
		"integration/sim/exact/scatter.go":              "it varies the heap, which must not change a replay",
		"integration/cluster/certificates_test.go":      "serial numbers only have to differ",
	}
}

// TestRandomTestsHaveASeed finds the draws that would make a test differ from run to run. Keys and
// unique names (crypto/rand's Reader and Text) do not decide what is tested, and are allowed.
func TestRandomTestsHaveASeed(t *testing.T) {
	excused := unseededFiles()
	for _, file := range sourceTree(t) {
		isTestCode := file.test || matches("ursula/integration/...", file.pkg) || strings.HasSuffix(file.pkg, "test")
		if !isTestCode {
			continue
		}
		draws := unseededDraws(file.syntax)
		if len(draws) > 0 && excused[file.path] == "" {
			t.Errorf("%s uses %s: use testtier.Random, property.Check or a constant seed", file.path, draws[0])
		}
		if len(draws) > 0 {
			delete(excused, file.path)
		}
	}
	for path := range excused {
		t.Errorf("%s draws nothing without a seed: remove it from unseededFiles", path)
	}
}

// unseededDraws returns what a file uses to draw values without a fixed seed. It does not follow
// variables.
func unseededDraws(file *ast.File) (draws []string) {
	imports := importsByName(file)
	for node := range ast.Preorder(file) {
		if pkg, name := importedName(imports, node); drawsItsOwnSeed(pkg, name) {
			draws = append(draws, pkg+"."+name)
		}
		call, isCall := node.(*ast.CallExpr)
		if !isCall {
			continue
		}
		if pkg, _ := importedName(imports, call.Fun); isMathRand(pkg) && readsClockOrPID(imports, call) {
			draws = append(draws, "the clock or the process ID as a seed")
		}
	}
	return draws
}

func isMathRand(pkg string) bool { return pkg == "math/rand" || pkg == "math/rand/v2" }

func drawsItsOwnSeed(pkg, name string) bool {
	switch {
	case isMathRand(pkg):
		types := []string{"Rand", "Source", "PCG", "ChaCha8", "Zipf"}
		return !strings.HasPrefix(name, "New") && !slices.Contains(types, name)
	case pkg == "crypto/rand":
		return name != "Reader" && name != "Text"
	case pkg == "pgregory.net/rapid":
		return name == "Check" || name == "MakeCheck"
	}
	return pkg == "testing/quick"
}

func readsClockOrPID(imports map[string]string, call *ast.CallExpr) bool {
	for node := range ast.Preorder(call) {
		pkg, name := importedName(imports, node)
		if pkg == "time" && name == "Now" || pkg == "os" && name == "Getpid" {
			return true
		}
	}
	return false
}

// importsByName maps the names under which a file knows packages to their import paths.
func importsByName(file *ast.File) map[string]string {
	imports := map[string]string{}
	for _, spec := range file.Imports {
		imported, _ := strconv.Unquote(spec.Path.Value) // the parser has checked it
		name := path.Base(strings.TrimSuffix(imported, "/v2"))
		if spec.Name != nil {
			name = spec.Name.Name
		}
		imports[name] = imported
	}
	return imports
}

// importedName returns the import path and the name of a node such as rand.IntN. For other nodes,
// the path is "".
func importedName(imports map[string]string, node ast.Node) (pkg, name string) {
	selector, isSelector := node.(*ast.SelectorExpr)
	if !isSelector {
		return "", ""
	}
	qualifier, isName := selector.X.(*ast.Ident)
	if !isName {
		return "", ""
	}
	return imports[qualifier.Name], selector.Sel.Name
}

func TestUnseededDrawsAreFound(t *testing.T) {
	for source, want := range map[string]bool{
		`import "math/rand/v2"; var _ = rand.IntN(3)`:                               true,
		`import dice "math/rand"; var _ = dice.Intn`:                                true,
		`import "crypto/rand"; var _, _ = rand.Read(nil)`:                           true,
		`import "pgregory.net/rapid"; func f() { rapid.Check(t, nil) }`:             true,
		`import "testing/quick"; var _ = quick.Check(f, nil)`:                       true,
		`import ("math/rand"; "time"); var _ = rand.NewSource(time.Now().Unix())`:   true,
		`import "math/rand/v2"; var _ *rand.Rand = rand.New(rand.NewPCG(1, 2))`:     false,
		`import "math/rand/v2"; func f(w struct{ rand *rand.Rand }) { w.rand.N() }`: false,
		`import "crypto/rand"; var _ = rand.Text()`:                                 false,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; "+source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		if draws := unseededDraws(file); (len(draws) > 0) != want {
			t.Errorf("%s: found %q", source, draws)
		}
	}
}

// unseededInScripts matches draws in JavaScript and Python. Unique names (UUIDs) are allowed.
var unseededInScripts = regexp.MustCompile(`(?m)` + strings.Join([]string{
	`Math\.random\(|getRandomValues\(|crypto\.random(Bytes|Int|Fill)`,
	`\brandom(Bytes|Int|Fill).* from "(node:)?crypto"`,
	`\brandom\.(random|randint|randrange|randbytes|choices?|sample|shuffle|uniform)\(|\brandom\.Random\(\)`,
	`\bos\.urandom\(|^from random import|^(from|import) hypothesis`,
}, "|"))

// TestRandomScriptsHaveASeed is TestRandomTestsHaveASeed for the tests in other languages.
func TestRandomScriptsHaveASeed(t *testing.T) {
	for path, source := range testScripts(t) {
		if draw := unseededInScripts.FindString(source); draw != "" {
			t.Errorf("%s has %s: use a generator with a seed, such as edge/sdk/test/random.js", path, draw)
		}
		if strings.Contains(source, `from "fast-check"`) && strings.Contains(source, "fc.assert(") && !strings.Contains(source, "seed:") {
			t.Errorf("%s gives fast-check no seed", path)
		}
	}
}

// testScripts returns the sources of the tests in JavaScript, TypeScript and Python by their paths.
func testScripts(t *testing.T) map[string]string {
	tree, scripts := os.DirFS(".."), map[string]string{}
	collect := func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (strings.HasSuffix(name, "_modules") || name == "integration/bench"):
			return fs.SkipDir
		case entry.IsDir() || !slices.Contains([]string{".js", ".mjs", ".ts", ".py"}, path.Ext(name)):
			return nil
		}
		source, err := fs.ReadFile(tree, name)
		scripts[name] = string(source)
		return err
	}
	for _, root := range []string{"integration", "edge/sdk/test"} {
		if err := fs.WalkDir(tree, root, collect); err != nil {
			t.Fatal(err)
		}
	}
	return scripts
}
