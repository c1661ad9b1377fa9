package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

const architecture = "arm64"

// load returns the packages of a module and their tests, with syntax and types. packages.Load only
// lists them: for types, it would compile all dependencies or check all their function bodies.
func load(dir string) ([]*packages.Package, error) {
	roots, err := packages.Load(&packages.Config{
		Mode:       packages.NeedName | packages.NeedFiles | packages.NeedImports | packages.NeedDeps | packages.NeedModule,
		Dir:        dir,
		Env:        append(os.Environ(), "GOOS=darwin", "GOARCH="+architecture, "CGO_ENABLED=0"),
		BuildFlags: []string{"-tags=invariants"},
		Tests:      true,
	}, "./...")
	if err != nil {
		return nil, err
	}
	roots = slices.DeleteFunc(roots, isTestMain)
	if len(roots) == 0 {
		return nil, fmt.Errorf("%s has no packages", dir)
	}
	l := loader{fset: token.NewFileSet(), files: map[string]*ast.File{}}
	for p := range packages.Postorder(roots) {
		l.check(p, slices.Contains(roots, p))
	}
	return roots, l.found.err()
}

// isTestMain reports whether go test generates the package.
func isTestMain(p *packages.Package) bool { return strings.HasSuffix(p.ID, ".test") }

// loader parses and type-checks packages.
type loader struct {
	fset  *token.FileSet
	files map[string]*ast.File // by path; the variants of a package for tests share them
	found problems
}

// check fills in the types of a package whose imports have theirs. Only a root has its function
// bodies checked, and shows its syntax to the analyzers.
func (l *loader) check(p *packages.Package, root bool) {
	for _, err := range p.Errors {
		l.found.add(err)
	}
	p.Fset, p.TypesInfo, p.TypesSizes = l.fset, fullInfo(), types.SizesFor("gc", architecture)
	if p.PkgPath == "unsafe" {
		p.Types = types.Unsafe
		return
	}
	files := l.parse(p.GoFiles)
	var info *types.Info
	if root {
		p.Syntax, info = files, p.TypesInfo
	}
	config := types.Config{
		Importer:         importer(p.Imports),
		Sizes:            p.TypesSizes,
		IgnoreFuncBodies: !root,
		Error:            l.found.add,
	}
	if p.Module != nil && p.Module.Main {
		config.GoVersion = "go" + p.Module.GoVersion
	}
	p.Types, _ = config.Check(p.PkgPath, l.fset, files, info) // errors go to l.found
}

func (l *loader) parse(paths []string) (files []*ast.File) {
	for _, path := range paths {
		if l.files[path] == nil {
			file, err := parser.ParseFile(l.fset, path, nil, parser.ParseComments|parser.SkipObjectResolution)
			if err != nil {
				l.found.add(err)
				continue
			}
			l.files[path] = file
		}
		files = append(files, l.files[path])
	}
	return files
}

// fullInfo asks the type checker for everything that an analyzer may read.
func fullInfo() *types.Info {
	return &types.Info{
		Types:        map[ast.Expr]types.TypeAndValue{},
		Instances:    map[*ast.Ident]types.Instance{},
		Defs:         map[*ast.Ident]types.Object{},
		Uses:         map[*ast.Ident]types.Object{},
		Implicits:    map[ast.Node]types.Object{},
		Selections:   map[*ast.SelectorExpr]*types.Selection{},
		Scopes:       map[ast.Node]*types.Scope{},
		FileVersions: map[*ast.File]string{},
	}
}

// importer holds the imports of one package, by import path.
type importer map[string]*packages.Package

func (i importer) Import(path string) (*types.Package, error) {
	if p, ok := i[path]; ok {
		return p.Types, nil
	}
	return nil, fmt.Errorf("go list does not know %s", path)
}
