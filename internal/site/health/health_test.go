package health

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

const root = "../../../"

func TestFactsStayText(t *testing.T) {
	r := TestDamaged.For("shop", "t1-{error}", "100%d of {group}")
	want := Reason{Level: Warning, Code: "test-damaged", Text: "the disks of test failover t1-{error} are unavailable: 100%d of {group}",
		Hint: "to delete the test failover, run redoubt failover cleanup shop t1-{error}"}
	if r != want {
		t.Errorf("got %+v", r)
	}
	if r := Refused.New(&redoubt.Error{Op: "connect", Err: redoubt.ErrDenied, Hint: "join again"}); r.Hint != "join again" {
		t.Errorf("the error's hint is missing: %+v", r)
	}
}

func TestManualAgreesWithTable(t *testing.T) {
	page, err := os.ReadFile(root + troubleshooting)
	if err != nil {
		t.Fatal(err)
	}
	documented := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z-]+)` \\|([^|]+)").FindAllStringSubmatch(string(page), -1) {
		documented[row[1]] = row[2]
	}
	for _, k := range kinds {
		for level := range strings.FieldsSeq(strings.Replace(k.Level, Rising, Warning+" "+Critical, 1)) {
			if !strings.Contains(documented[k.Code], level) {
				t.Errorf("%s does not list %s with the level %s", troubleshooting, k.Code, level)
			}
		}
		if _, err := os.Stat(root + k.Page); err != nil {
			t.Errorf("%s: %v", k.Code, err)
		}
	}
	for _, k := range kinds {
		delete(documented, k.Code)
	}
	for code := range documented {
		t.Errorf("%s describes %s, which is not in the table", troubleshooting, code)
	}
}

// TestCallsMatchPlaceholders does for New and For what go vet does for Printf.
func TestCallsMatchPlaceholders(t *testing.T) {
	files := token.NewFileSet()
	parse := func(path string) *ast.File {
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		return file
	}
	byName, used := map[string]*Kind{}, map[*Kind]bool{}
	for n := range ast.Preorder(parse("codes.go")) {
		if d, ok := n.(*ast.GenDecl); ok && d.Tok == token.VAR {
			for _, spec := range d.Specs { // A row refers only to earlier ones, so they are initialised in order.
				k := kinds[len(byName)]
				byName[spec.(*ast.ValueSpec).Names[0].Name] = k
			}
		}
	}
	check := func(call *ast.CallExpr, k *Kind, method string) {
		used[k] = true
		want, count := "New", len(k.placeholders())
		if strings.Contains(k.text+k.hint, groupPlaceholder) {
			want, count = "For", count+1
		}
		if method != want || len(call.Args) != count {
			t.Errorf("%s: want %s with the facts %v", files.Position(call.Pos()), want, k.placeholders())
		}
	}
	for n := range ast.Preorder(parse("health.go")) {
		if call, ok := n.(*ast.CallExpr); ok {
			if kind, method, _ := strings.Cut(dottedName(call.Fun), "."); byName[kind] != nil {
				check(call, byName[kind], method)
			}
		}
	}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && (d.Name() == "node_modules" || d.Name() == ".git" || d.Name() == "bin") {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		if text, err := os.ReadFile(path); err != nil || !strings.Contains(string(text), `/internal/site/health"`) {
			return err
		}
		for n := range ast.Preorder(parse(path)) {
			if call, ok := n.(*ast.CallExpr); ok {
				if name := strings.Split(dottedName(call.Fun), "."); len(name) == 3 && name[0] == "health" {
					check(call, byName[name[1]], name[2])
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, k := range byName {
		if !used[k] {
			t.Errorf("nothing reports %s", name)
		}
	}
}

func dottedName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return dottedName(e.X) + "." + e.Sel.Name
	}
	return ""
}
