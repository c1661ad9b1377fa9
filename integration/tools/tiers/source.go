package main

import (
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
)

// testPackage is what the source of a package says about its tests, whatever its build constraints.
type testPackage struct {
	dir        string   // relative to the module's root
	members    []string // names that it uses of testtier, among them the constants that it declares
	plain      []string // tests, fuzz targets and examples without a declaration
	marked     []string // tests that call Slow or Basic
	concurrent bool     // it may start goroutines, so the race detector can find something
	synctest   bool     // it uses virtual time
}

func (p *testPackage) declares(constant string) bool { return slices.Contains(p.members, constant) }

func (p *testPackage) isUnit() bool { return !p.declares("Processes") && !p.declares("OwnTarget") }

// readModule returns the packages of the module in the working directory.
func readModule() (packages []*testPackage, err error) {
	list := exec.Command("go", "list", "-find", "-tags", "invariants", "./...")
	list.Stderr = os.Stderr
	paths, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	for path := range strings.FieldsSeq(string(paths)) {
		p, err := readPackage(os.DirFS("."), strings.TrimPrefix(path, "ursula/"))
		if err != nil {
			return nil, err
		}
		packages = append(packages, p)
	}
	return packages, nil
}

var (
	// concurrency matches what starts a goroutine, and the imports of the test servers and
	// shared suites that do.
	concurrency     = regexp.MustCompile(`(?m)^\s*go |\.Go\b|AfterFunc|\.Serve\(|(http|objstore|group)test"`)
	needsInvariants = regexp.MustCompile(`(?m)^//go:build .*invariants`)
	testName        = regexp.MustCompile(`^(Test|Fuzz|Example)($|[^a-z])`)
)

func readPackage(tree fs.FS, dir string) (*testPackage, error) {
	names, err := fs.Glob(tree, path.Join(dir, "*.go"))
	if err != nil {
		return nil, err
	}
	p, set := &testPackage{dir: dir}, token.NewFileSet()
	var calls []ast.Expr // of Slow and Basic, anywhere
	tagged := false      // a test file needs the tag invariants
	for _, name := range names {
		source, err := fs.ReadFile(tree, name)
		if err != nil {
			return nil, err
		}
		file, err := parser.ParseFile(set, name, source, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		p.concurrent = p.concurrent || concurrency.Match(source)
		p.synctest = p.synctest || bytes.Contains(source, []byte("testing/synctest"))
		if slices.ContainsFunc(file.Imports, renamesTesttier) {
			return nil, fmt.Errorf("%s: import testtier without another name", name)
		}
		calls = append(calls, p.inspect(file)...)
		if strings.HasSuffix(name, "_test.go") {
			p.addTests(file)
			tagged = tagged || needsInvariants.Match(source)
		}
	}
	if len(p.plain)+len(p.marked) == 0 { // go test only compiles it
		p.members = []string{"SlowPackage", "NoRace"}
	}
	return p, errors.Join(p.checkCalls(set, calls), p.checkTarget(tree, tagged))
}

// checkCalls reports calls of Slow and Basic that would have no effect.
func (p *testPackage) checkCalls(set *token.FileSet, calls []ast.Expr) (err error) {
	for _, call := range calls {
		if name := testtierMember(call); name == "Slow" && !p.isUnit() || name == "Basic" && !p.declares("Processes") {
			err = errors.Join(err, fmt.Errorf("%v: testtier.Slow is for unit tests, and testtier.Basic for a package that declares Processes", set.Position(call.Pos())))
		}
	}
	if len(calls) != len(p.marked) {
		err = errors.Join(err, fmt.Errorf("%s: call testtier.Slow or Basic once in a top-level test, not in a helper, a subtest or a condition", p.dir))
	}
	return err
}

// stagesFile has the make targets that run tests.
const stagesFile = "infra/make/stages.mk"

// checkTarget reports a package with tests that no make target would run.
func (p *testPackage) checkTarget(tree fs.FS, tagged bool) error {
	switch {
	case p.isUnit() && p.declares("LongOnly"):
		return fmt.Errorf("%s: testtier.LongOnly is for suites, because `make gate` runs no unit tests", p.dir)
	case p.declares("Processes") && tagged:
		return fmt.Errorf("%s: tests on real processes are built without the tag invariants", p.dir)
	case p.declares("OwnTarget"):
		if makefile, _ := fs.ReadFile(tree, stagesFile); !slices.Contains(strings.Fields(string(makefile)), "./"+p.dir) {
			return fmt.Errorf("%s declares testtier.OwnTarget, but no command in %s names it", p.dir, stagesFile)
		}
	}
	return nil
}

func renamesTesttier(spec *ast.ImportSpec) bool {
	return spec.Name != nil && strings.HasSuffix(spec.Path.Value, `/testtier"`)
}

// inspect records a file's uses of testtier, and returns those of Slow and Basic.
func (p *testPackage) inspect(file *ast.File) (calls []ast.Expr) {
	for node := range ast.Preorder(file) {
		if e, ok := node.(ast.Expr); ok && isMark(e) {
			calls = append(calls, e)
		} else if ok && testtierMember(e) != "" {
			p.members = append(p.members, testtierMember(e))
		}
	}
	return calls
}

func (p *testPackage) addTests(file *ast.File) {
	for _, decl := range file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		switch {
		case !ok || f.Recv != nil || f.Name.Name == "TestMain" || !testName.MatchString(f.Name.Name):
		case slices.ContainsFunc(f.Body.List, callsMark):
			p.marked = append(p.marked, f.Name.Name)
		default:
			p.plain = append(p.plain, f.Name.Name)
		}
	}
}

func callsMark(statement ast.Stmt) bool {
	expression, ok := statement.(*ast.ExprStmt)
	if !ok {
		return false
	}
	call, ok := expression.X.(*ast.CallExpr)
	return ok && isMark(call.Fun)
}

func isMark(e ast.Expr) bool { return testtierMember(e) == "Slow" || testtierMember(e) == "Basic" }

// testtierMember returns NAME if an expression is testtier.NAME, and otherwise "".
func testtierMember(e ast.Expr) string {
	if selector, ok := e.(*ast.SelectorExpr); ok {
		if pkg, ok := selector.X.(*ast.Ident); ok && pkg.Name == "testtier" {
			return selector.Sel.Name
		}
	}
	return ""
}
