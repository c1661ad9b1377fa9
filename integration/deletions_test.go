package integration

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/testtier"
)

// deletionOwner is the only package that decides to delete from an object store.
const deletionOwner = "ursula/core/cold/deletion"

// deletersBelowTheOwner lists the other functions that may use an object store's Delete, with the
// reasons.
func deletersBelowTheOwner() map[string]string {
	return map[string]string{
		"(ursula/core/objstore.Scratch).Remove":                    "it can name only a random key under check/",
		"(*ursula/core/objstore/peerstore.Mirror).removeForgotten": "it drops a member's copies, through a view that keeps what a manifest needs",
		"(*ursula/infra/rpc/objecthttp.Server).delete":             "it passes on another member's deletion, through such a view too",
	}
}

// knownDeletes says of the methods whose types do not tell whether they delete objects.
func knownDeletes() map[string]bool {
	return map[string]bool{
		"(ursula/core/objstore/peerstore.Remote).Delete":     true,
		"(*ursula/infra/rpc/objecthttp.Client).Delete":       true,
		"(*ursula/core/cold/deletion.Tombstones).Delete":     true,
		"(ursula/core/httpapi.Buckets).Delete":               false,
		"(ursula/core/httpapi/control.Subscriptions).Delete": false,
		"(ursula/core/node/buckets.Service).Delete":          false,
	}
}

// deletesObjects reports whether a method has the name and parameters of objstore.Store.Delete, and
// belongs to a type that also puts objects, or to any interface: a store may be behind that.
func deletesObjects(method *types.Func) bool {
	if deletes, ok := knownDeletes()[method.FullName()]; ok {
		return deletes
	}
	s := method.Signature()
	if method.Name() != "Delete" || s.Recv() == nil || s.Params().Len() != 2 || !types.Identical(s.Params().At(1).Type(), types.Typ[types.String]) {
		return false
	}
	put, _, _ := types.LookupFieldOrMethod(s.Recv().Type(), true, nil, "Put")
	return put != nil || types.IsInterface(s.Recv().Type())
}

// deleteSelectors returns the expressions x.Delete below a node.
func deleteSelectors(node ast.Node) (found []*ast.SelectorExpr) {
	for n := range ast.Preorder(node) {
		if s, ok := n.(*ast.SelectorExpr); ok && s.Sel.Name == "Delete" {
			found = append(found, s)
		}
	}
	return found
}

// forwards returns the callees to which a store's Delete method passes its key. There are none if
// it may change the key.
func forwards(info *types.Info, decl *ast.FuncDecl) (callees []ast.Expr) {
	method := info.Defs[decl.Name].(*types.Func)
	if !deletesObjects(method) {
		return nil
	}
	params := method.Signature().Params()
	isKey := func(e ast.Expr) bool {
		name, ok := ast.Unparen(e).(*ast.Ident)
		return ok && info.Uses[name] == params.At(params.Len()-1)
	}
	changed := false
	for n := range ast.Preorder(decl) {
		switch n := n.(type) {
		case *ast.AssignStmt:
			changed = changed || slices.ContainsFunc(n.Lhs, isKey)
		case *ast.RangeStmt:
			changed = changed || isKey(n.Key) || isKey(n.Value)
		case *ast.UnaryExpr:
			changed = changed || isKey(n.X)
		case *ast.CallExpr:
			if len(n.Args) > 0 && isKey(n.Args[len(n.Args)-1]) {
				callees = append(callees, n.Fun)
			}
		}
	}
	if changed {
		return nil
	}
	return callees
}

// typeChecker checks packages from their sources, and reads their imports from the compiler's
// export data.
type typeChecker struct {
	set     *token.FileSet
	imports types.Importer
	files   map[string][]string // the base names of each package's files in this platform's build
}

func newTypeChecker(t *testing.T, packages ...string) *typeChecker {
	t.Helper()
	const format = "{{.ImportPath}}\t{{.Export}}{{range .GoFiles}}\t{{.}}{{end}}"
	list := exec.CommandContext(t.Context(), "go", append([]string{"list", "-export", "-deps", "-f", format}, packages...)...)
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	c, exports := &typeChecker{set: token.NewFileSet(), files: map[string][]string{}}, map[string]string{}
	for line := range strings.Lines(string(out)) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		exports[fields[0]], c.files[fields[0]] = fields[1], fields[2:]
	}
	c.imports = importer.ForCompiler(c.set, "gc", func(pkg string) (io.ReadCloser, error) { return os.Open(exports[pkg]) })
	return c
}

// parse reads the file if source is nil.
func (c *typeChecker) parse(t *testing.T, path string, source any) *ast.File {
	t.Helper()
	file, err := parser.ParseFile(c.set, path, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// deletions describes the uses of an object store's Delete in a package, by enclosing function. It
// omits those that forward.
func (c *typeChecker) deletions(t *testing.T, pkg string, files ...*ast.File) map[string][]string {
	t.Helper()
	info := &types.Info{Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{}}
	if _, err := (&types.Config{Importer: c.imports}).Check(pkg, c.set, files, info); err != nil {
		t.Fatal(err)
	}
	found := map[string][]string{}
	for _, file := range files {
		for _, decl := range file.Decls {
			user, allowed := pkg, []ast.Expr(nil)
			if f, ok := decl.(*ast.FuncDecl); ok {
				user, allowed = info.Defs[f.Name].(*types.Func).FullName(), forwards(info, f)
			}
			for _, s := range deleteSelectors(decl) {
				if method, ok := info.Uses[s.Sel].(*types.Func); ok && deletesObjects(method) && !slices.Contains(allowed, ast.Expr(s)) {
					found[user] = append(found[user], fmt.Sprintf("%s uses %s", c.set.Position(s.Pos()), method.FullName()))
				}
			}
		}
	}
	return found
}

// TestOnlyOnePackageDeletesObjects checks the code that is shipped.
func TestOnlyOnePackageDeletesObjects(t *testing.T) {
	testtier.Slow(t)
	exempt := []string{deletionOwner, "ursula/integration/...", "ursula/core/objstore/objstoretest"}
	suspects := map[string][]string{} // files, by package
	for _, file := range sourceTree(t) {
		if !file.test && !matchesAny(exempt, file.pkg) && len(deleteSelectors(file.syntax)) > 0 {
			suspects[file.pkg] = append(suspects[file.pkg], file.path)
		}
	}
	c, found := newTypeChecker(t, slices.Sorted(maps.Keys(suspects))...), map[string][]string{}
	for pkg, paths := range suspects {
		for _, path := range paths {
			if !slices.Contains(c.files[pkg], filepath.Base(path)) {
				t.Errorf("%s uses a Delete that cannot be checked: move that to a file without build constraints", path)
			}
		}
		var files []*ast.File
		for _, name := range c.files[pkg] {
			files = append(files, c.parse(t, filepath.Join("..", filepath.Dir(paths[0]), name), nil))
		}
		maps.Copy(found, c.deletions(t, pkg, files...))
	}
	for user, why := range deletersBelowTheOwner() {
		if len(found[user]) != 1 {
			t.Errorf("%s has %d deletions, but an exception for one: %s", user, len(found[user]), why)
		}
		delete(found, user)
	}
	for _, user := range slices.Sorted(maps.Keys(found)) {
		for _, use := range found[user] {
			t.Errorf("%s: use an operation of %s, or list the method in knownDeletes if it deletes no objects", use, deletionOwner)
		}
	}
}

// TestDeletionRuleBites plants deletions that the rule must refuse, and some that it must not.
func TestDeletionRuleBites(t *testing.T) {
	const head = `package planted
		import ("context"; "ursula/core/objstore"; "ursula/core/objstore/dirstore"; "ursula/core/objstore/peerstore")
		type view struct{ objstore.Store }
		type narrow interface{ Delete(context.Context, string) error }
		type other struct{}
		var (ctx context.Context; s objstore.Conditional; dir *dirstore.Store; remote peerstore.Remote)
	`
	const method = "Delete(ctx context.Context, key string) error "
	c := newTypeChecker(t, "ursula/core/objstore/dirstore", "ursula/core/objstore/peerstore")
	for _, row := range []struct {
		source  string
		refused bool
	}{
		{`func f(key string) { s.Delete(ctx, key) }`, true},
		{`func f() { dir.Delete(ctx, "k") }`, true},
		{`func f() { view{s}.Delete(ctx, "k") }`, true},
		{`func f() { narrow(s).Delete(ctx, "k") }`, true},
		{`func f() { remote.Delete(ctx, "peer", "k") }`, true},
		{`func f(a any) { a.(interface{ ` + method + `}).Delete(ctx, "k") }`, true},
		{`func f[T narrow](s T) { s.Delete(ctx, "k") }`, true},
		{`var f = s.Delete`, true},
		{`var f = objstore.Store.Delete`, true},
		{`func (view) ` + method + `{ return s.Delete(ctx, "k") }`, true},
		{`func (view) ` + method + `{ key += "x"; return s.Delete(ctx, key) }`, true},
		{`func (view) ` + method + `{ { key := "k"; return s.Delete(ctx, key) } }`, true},
		{`func (other) ` + method + `{ return s.Delete(ctx, key) }`, true},
		{`func (view) ` + method + `{ return s.Delete(ctx, key) }`, false},
		{`func (other) ` + method + `{ return nil }; var f = other{}.Delete`, false},
	} {
		if found := c.deletions(t, "planted", c.parse(t, "planted.go", head+row.source)); (len(found) > 0) != row.refused {
			t.Errorf("%s: found %v, want a refusal: %v", row.source, found, row.refused)
		}
	}
}
