package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// test is a top-level test, fuzz target or example with output.
type test struct {
	pkg   string // folder, relative to the module's root
	file  string // relative to the module's root
	name  string
	group *group // set by assignTiers
}

// testName matches the functions that "go test" runs without further flags.
var testName = regexp.MustCompile(`^(Test|Fuzz)($|[^\p{Ll}])`)

// findTests reads the tests of the module at root from its source. It fails for a
// test that a build constraint hides, because no tier would ever run it.
func findTests(root string) ([]*test, error) {
	cmd := exec.Command("go", "list", "-find", "-json=ImportPath,Dir,Module,TestGoFiles,XTestGoFiles,IgnoredGoFiles", "./...")
	cmd.Dir, cmd.Stderr = root, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	var tests []*test
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var p struct {
			ImportPath, Dir                           string
			Module                                    struct{ Path string }
			TestGoFiles, XTestGoFiles, IgnoredGoFiles []string
		}
		if err := dec.Decode(&p); err != nil {
			return nil, err
		}
		pkg := path.Join(".", strings.TrimPrefix(p.ImportPath, p.Module.Path))
		for _, file := range slices.Concat(p.TestGoFiles, p.XTestGoFiles, p.IgnoredGoFiles) {
			if !strings.HasSuffix(file, "_test.go") {
				continue
			}
			names, err := testsInFile(filepath.Join(p.Dir, file))
			if err != nil {
				return nil, err
			}
			for _, name := range names {
				if slices.Contains(p.IgnoredGoFiles, file) {
					return nil, fmt.Errorf("%s %s belongs to no tier: a build constraint excludes %s", pkg, name, file)
				}
				tests = append(tests, &test{pkg: pkg, file: path.Join(pkg, file), name: name})
			}
		}
	}
	return tests, nil
}

func testsInFile(name string) ([]string, error) {
	file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, decl := range file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if ok && f.Recv == nil && f.Name.Name != "TestMain" && testName.MatchString(f.Name.Name) {
			names = append(names, f.Name.Name)
		}
	}
	for _, e := range doc.Examples(file) {
		if e.Output != "" || e.EmptyOutput {
			names = append(names, "Example"+e.Name)
		}
	}
	return names, nil
}
