// Command api prints the incompatible changes between two versions of a Go API, one on each line.
//
//	api OLD_MODULE NEW_MODULE ROOT...
//
// A root is a package's directory in the modules, or DIRECTORY.NAME for one of its names. The API
// also has the types of the module that a root's signature or exported fields lead to, and their
// constants.
//
// The scripts in this directory do the same for Python and TypeScript.
package main

import (
	"errors"
	"fmt"
	"go/types"
	"log"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

func main() {
	if len(os.Args) < 4 {
		log.Fatal("usage: api OLD_MODULE NEW_MODULE ROOT...")
	}
	if err := compare(os.Args[1], os.Args[2], os.Args[3:]); err != nil {
		log.Fatal(err)
	}
}

func compare(oldDir, newDir string, roots []string) error {
	old, err := load(oldDir, roots)
	if err != nil {
		return err
	}
	current, err := load(newDir, roots)
	if err != nil {
		return err
	}
	stable := api{old, make(map[types.Object]bool)}
	for _, root := range roots {
		if err := stable.addRoot(root); err != nil {
			return err
		}
	}
	// A message begins with the name that has changed, or with its receiver, such as
	// (*Stream).Head.
	subject := regexp.MustCompile(`\w+`)
	for _, dir := range slices.Sorted(maps.Keys(old)) {
		if current[dir] == nil || !stable.uses(old[dir]) {
			continue // a root that has lost a package has changed itself
		}
		for _, change := range apidiff.Changes(old[dir], current[dir]).Changes {
			isWhole := slices.Contains(roots, dir)
			if !change.Compatible && (isWhole || stable.has(old[dir].Scope().Lookup(subject.FindString(change.Message)))) {
				fmt.Printf("%s: %s\n", dir, change.Message)
			}
		}
	}
	return nil
}

// load returns the packages of the roots, and those of the module that they depend on, by
// directory.
func load(dir string, roots []string) (map[string]*types.Package, error) {
	var patterns []string
	for _, root := range roots {
		patterns = append(patterns, "./"+strings.TrimSuffix(root, path.Ext(root)))
	}
	// Types come from the compiler's export data, and so from the build cache. Asking for the types
	// of dependencies would check all of them from source.
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedModule}, patterns...)
	if err != nil {
		return nil, err
	}
	for p := range packages.Postorder(loaded) {
		if p.Module != nil && p.Module.Main {
			patterns = append(patterns, p.PkgPath)
		}
	}
	loaded, err = packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedModule | packages.NeedTypes}, patterns...)
	if err != nil {
		return nil, err
	}
	if packages.PrintErrors(loaded) > 0 {
		return nil, errors.New("cannot load the packages in " + dir)
	}
	byDir := make(map[string]*types.Package)
	for _, p := range loaded {
		byDir[strings.TrimPrefix(p.PkgPath, p.Module.Path+"/")] = p.Types
	}
	return byDir, nil
}

// api is a set of the names that a module declares.
type api struct {
	packages map[string]*types.Package
	objects  map[types.Object]bool
}

func (a api) addRoot(root string) error {
	dir, name, _ := strings.Cut(root, ".")
	scope := a.packages[dir].Scope()
	if name != "" && scope.Lookup(name) == nil {
		return errors.New("the old module has no " + root)
	}
	for _, n := range scope.Names() {
		if object := scope.Lookup(n); n == name || name == "" && object.Exported() {
			a.objects[object] = true
			a.addType(object.Type().Underlying())
		}
	}
	return nil
}

func (a api) addType(t types.Type) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if !a.objects[t.Obj()] {
			a.objects[t.Obj()] = true
			a.addType(t.Underlying())
		}
	case *types.Struct:
		for field := range t.Fields() {
			if field.Exported() || field.Embedded() {
				a.addType(field.Type())
			}
		}
	case *types.Signature:
		a.addType(t.Params())
		a.addType(t.Results())
	case *types.Tuple:
		for v := range t.Variables() {
			a.addType(v.Type())
		}
	case *types.Map:
		a.addType(t.Key())
		a.addType(t.Elem())
	case interface{ Elem() types.Type }:
		a.addType(t.Elem())
	}
}

func (a api) has(object types.Object) bool {
	if constant, ok := object.(*types.Const); ok {
		if named, ok := constant.Type().(*types.Named); ok && named.Obj().Pkg() == constant.Pkg() && a.objects[named.Obj()] {
			return true
		}
	}
	return a.objects[object]
}

func (a api) uses(p *types.Package) bool {
	for object := range a.objects {
		if object.Pkg() == p {
			return true
		}
	}
	return false
}
