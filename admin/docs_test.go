package admin

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestCurlExampleOfTheAPIPage(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is not installed")
	}
	page, err := os.ReadFile("../docs/reference/api.md")
	must(t, err)
	example := regexp.MustCompile("(?s)```sh\n(curl .*?--unix-socket )/run/redoubt/admin.sock(.*?)```").FindStringSubmatch(string(page))
	if example == nil {
		t.Fatal("the page has no curl example for the admin socket")
	}
	out, err := exec.Command("sh", "-c", example[1]+`"$1"`+example[2], "sh", startSite(t).socket).CombinedOutput()
	if err != nil || string(out) != `{"node":{"name":"t1"}}` {
		t.Errorf("got %q, %v", out, err)
	}
}

func TestEveryHealthCodeIsDocumented(t *testing.T) {
	const path = "docs/emergency/troubleshooting.md"
	page, err := os.ReadFile("../" + path)
	must(t, err)
	var documented []string
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z-]+)` \\|").FindAllStringSubmatch(string(page), -1) {
		documented = append(documented, row[1])
	}
	codes := healthCodes(t)
	for _, code := range codes {
		if !slices.Contains(documented, code) {
			t.Errorf("%s has no row for the health code %s", path, code)
		}
	}
	for _, code := range documented {
		if !slices.Contains(codes, code) {
			t.Errorf("%s describes the health code %s, which nothing reports", path, code)
		}
	}
}

// healthCodes finds the codes in the source of all packages. A health reason is a composite literal
// with the fields Code and Text.
func healthCodes(t *testing.T) (codes []string) {
	sources := map[string][]string{} // by directory
	must(t, filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && (d.Name() == "node_modules" || strings.HasPrefix(d.Name(), ".") && path != "..") {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || strings.HasSuffix(path, ".pb.go") {
			return err
		}
		text, err := os.ReadFile(path)
		sources[filepath.Dir(path)] = append(sources[filepath.Dir(path)], string(text))
		return err
	}))
	for dir, texts := range sources {
		if !slices.ContainsFunc(texts, func(s string) bool { return strings.Contains(s, "Code:") }) {
			continue
		}
		var decls []ast.Decl
		for _, text := range texts {
			file, err := parser.ParseFile(token.NewFileSet(), "", text, parser.SkipObjectResolution)
			must(t, err)
			decls = append(decls, file.Decls...)
		}
		pkg := &ast.File{Name: ast.NewIdent("p"), Decls: decls}
		ast.PreorderStack(pkg, nil, func(n ast.Node, stack []ast.Node) bool {
			code := field(n, "Code")
			if _, copied := code.(*ast.SelectorExpr); code == nil || copied || field(n, "Text") == nil {
				return true
			}
			values := stringValues(code, stack)
			if len(values) == 0 {
				t.Errorf("%s: cannot determine the values of the health code %v", dir, code)
			}
			codes = append(codes, values...)
			return true
		})
	}
	slices.Sort(codes)
	return slices.Compact(codes)
}

// field returns the value of a field if n is a composite literal that sets it.
func field(n ast.Node, name string) ast.Expr {
	if literal, ok := n.(*ast.CompositeLit); ok {
		for _, element := range literal.Elts {
			if kv, ok := element.(*ast.KeyValueExpr); ok && nameOf(kv.Key) == name {
				return kv.Value
			}
		}
	}
	return nil
}

// stringValues returns the values of a literal, a constant, or a parameter to which callers pass
// literals. stack has the nodes around e, starting with its package.
func stringValues(e ast.Expr, stack []ast.Node) (values []string) {
	if literal, ok := e.(*ast.BasicLit); ok {
		return []string{strings.Trim(literal.Value, `"`)}
	}
	scope, function, index := parameterOf(nameOf(e), stack)
	for n := range ast.Preorder(scope) {
		var value ast.Expr
		if call, ok := n.(*ast.CallExpr); ok && index >= 0 && nameOf(call.Fun) == function && index < len(call.Args) {
			value = call.Args[index]
		} else if spec, ok := n.(*ast.ValueSpec); ok && index < 0 && len(spec.Values) == 1 && spec.Names[0].Name == nameOf(e) {
			value = spec.Values[0]
		}
		if literal, ok := value.(*ast.BasicLit); ok {
			values = append(values, strings.Trim(literal.Value, `"`))
		}
	}
	return values
}

// parameterOf finds the enclosing function that has the parameter, and the scope of its callers.
// The index is -1 if there is none.
func parameterOf(name string, stack []ast.Node) (scope ast.Node, function string, index int) {
	position := func(f *ast.FuncType) int {
		var names []*ast.Ident
		for _, p := range f.Params.List {
			names = append(names, p.Names...)
		}
		return slices.IndexFunc(names, func(id *ast.Ident) bool { return id.Name == name })
	}
	for i, n := range slices.Backward(stack) {
		if f, ok := n.(*ast.FuncDecl); ok && position(f.Type) >= 0 {
			return stack[0], f.Name.Name, position(f.Type)
		}
		if f, ok := n.(*ast.FuncLit); ok && position(f.Type) >= 0 {
			if assign, ok := stack[i-1].(*ast.AssignStmt); ok {
				return stack[1], nameOf(assign.Lhs[0]), position(f.Type)
			}
		}
	}
	return stack[0], "", -1
}

func nameOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}
