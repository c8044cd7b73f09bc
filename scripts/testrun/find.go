package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"io/fs"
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

	// namesDocument marks a test of the manual, which is any test whose file has the path of a document.
	namesDocument bool
}

// testName matches the functions that "go test" runs without further flags.
var testName = regexp.MustCompile(`^(Test|Fuzz)($|[^\p{Ll}])`)

var documentPath = regexp.MustCompile(`\.md\b|docs/`)

// findTests reads the tests below root from their source. It fails for a test that the
// go command leaves out, because no tier would ever run it.
func findTests(root string) ([]*test, error) {
	compiled, err := compiledTestFiles(root)
	if err != nil {
		return nil, err
	}
	var tests []*test
	err = fs.WalkDir(os.DirFS(root), ".", func(file string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && file != "." && notSource.MatchString(d.Name()) {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(file, "_test.go") {
			return err
		}
		source, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			return err
		}
		names, err := testsInFile(file, source)
		namesDocument := documentPath.Match(source)
		for _, name := range names {
			if !compiled[file] {
				return fmt.Errorf("%s in %s belongs to no tier: a build constraint, its path or another go.mod hides the file", name, file)
			}
			tests = append(tests, &test{pkg: path.Dir(file), file: file, name: name, namesDocument: namesDocument})
		}
		return err
	})
	return tests, err
}

// notSource matches the names of folders that hold none of our tests.
var notSource = regexp.MustCompile(`^(\..*|bin|dist|node_modules|testdata|vendor)$`)

// compiledTestFiles returns the test files that "go test ./..." compiles, relative to root.
func compiledTestFiles(root string) (map[string]bool, error) {
	cmd := exec.Command("go", "list", "-find", "-json=ImportPath,Module,TestGoFiles,XTestGoFiles", "./...")
	cmd.Dir, cmd.Stderr = root, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	files := map[string]bool{}
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var p struct {
			ImportPath                string
			Module                    struct{ Path string }
			TestGoFiles, XTestGoFiles []string
		}
		if err := dec.Decode(&p); err != nil {
			return nil, err
		}
		for _, file := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
			files[path.Join(".", strings.TrimPrefix(p.ImportPath, p.Module.Path), file)] = true
		}
	}
	return files, nil
}

func testsInFile(name string, source []byte) ([]string, error) {
	file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.ParseComments)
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
