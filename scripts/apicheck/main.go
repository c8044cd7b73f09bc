// Command apicheck writes Go programs that use every exported identifier of a
// module, with the types that it has there. What compiles against a later version
// of the module was not broken by it, wherever its types live by then.
//
//	apicheck [-skip FOLDER,...] OUT    in the folder of the earlier version
package main

import (
	"bufio"
	"bytes"
	"flag"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

func main() {
	log.SetFlags(0)
	log.SetPrefix("apicheck: ")
	skip := flag.String("skip", "", "folders whose packages are not for import")
	flag.Parse()
	if err := run(flag.Arg(0), strings.Split(*skip, ",")); err != nil {
		log.Fatal(err)
	}
}

func run(out string, skip []string) error {
	exports, own, err := list()
	if err != nil {
		return err
	}
	imp := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	module := own[0]
	for n, path := range own[1:] {
		rel := strings.TrimPrefix(strings.TrimPrefix(path, module), "/")
		top, _, _ := strings.Cut(rel, "/")
		if slices.Contains(skip, top) || strings.Contains("/"+rel+"/", "/internal/") {
			continue
		}
		p, err := imp.Import(path)
		if err != nil {
			return err
		}
		if p.Name() == "main" {
			continue
		}
		dir := filepath.Join(out, fmt.Sprintf("use%d", n))
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, "use.go"), use(p), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// list returns the export data of the module's packages and all that they need, and
// the module's path with those of its packages.
func list() (exports map[string]string, own []string, err error) {
	module, err := exec.Command("go", "list", "-m").Output()
	if err != nil {
		return nil, nil, err
	}
	own = []string{strings.TrimSpace(string(module))}
	cmd := exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}}\t{{.Export}}\t{{.DepOnly}}", "./...")
	cmd.Stderr = os.Stderr
	b, err := cmd.Output()
	exports = map[string]string{}
	for s := bufio.NewScanner(bytes.NewReader(b)); s.Scan(); {
		f := strings.Split(s.Text(), "\t")
		exports[f[0]] = f[1]
		if f[2] == "false" {
			own = append(own, f[0])
		}
	}
	return exports, own, err
}

// writer collects the lines of one program and what they import.
type writer struct {
	p       *types.Package
	imports map[string]string // path: name
	body    bytes.Buffer
}

func use(p *types.Package) []byte {
	w := &writer{p: p, imports: map[string]string{}}
	for _, name := range p.Scope().Names() {
		if o := p.Scope().Lookup(name); o.Exported() {
			w.object(o)
		}
	}
	var b bytes.Buffer
	fmt.Fprintf(&b, "package use\n\nimport (\n")
	for path, name := range w.imports {
		fmt.Fprintf(&b, "\t%s %q\n", name, path)
	}
	fmt.Fprintf(&b, ")\n\n%s", w.body.Bytes())
	return b.Bytes()
}

func (w *writer) line(format string, a ...any) { fmt.Fprintf(&w.body, format+"\n", a...) }

func (w *writer) name(p *types.Package) string {
	if _, ok := w.imports[p.Path()]; !ok {
		w.imports[p.Path()] = fmt.Sprintf("p%d", len(w.imports))
	}
	return w.imports[p.Path()]
}

// typ returns a type as source text. In a function that returns from a loop over an
// iterator, the compiler names the unnamed results #rv1, #rv2 and so on. These names
// reach the export data but are not valid identifiers.
func (w *writer) typ(t types.Type) string {
	return strings.ReplaceAll(types.TypeString(t, w.name), "#rv", "rv")
}

// object uses one identifier of the package's scope.
func (w *writer) object(o types.Object) {
	name := w.name(w.p) + "." + o.Name()
	t, isType := o.(*types.TypeName)
	switch {
	case generic(o.Type()):
		if !isType {
			w.line("// %s is generic", name)
		}
	case isType:
		w.named(name, t)
	case !nameable(o.Type()):
		w.line("var _ = %s", name)
	default:
		if _, ok := o.(*types.Var); ok {
			w.line("var _ *%s = &%s", paren(w.typ(o.Type())), name)
			return
		}
		if c, ok := o.(*types.Const); ok && !untyped(c.Type()) {
			w.line("var _ %s = %s", w.typ(o.Type()), name)
			return
		}
		if _, ok := o.(*types.Func); ok {
			w.line("var _ %s = %s", w.typ(o.Type()), name)
			return
		}
		w.line("const _ = %s", name)
	}
}

// named uses a type: its fields, its methods, its underlying type and the == operator.
func (w *writer) named(name string, o *types.TypeName) {
	t := o.Type()
	w.line("func _(x %s, y *%s) {", name, name)
	defer w.line("}")
	// apidiff does not follow a type that moved behind an alias, so the compiler
	// has to check that it can still be compared and used as a map key.
	if types.Comparable(t) {
		w.line("\t_ = *new(%s) == x", name)
	}
	switch u := t.Underlying().(type) {
	case *types.Struct:
		for f := range u.Fields() {
			if !f.Exported() {
				continue
			}
			w.line("\t_ = %s{%s: x.%s}", name, f.Name(), f.Name())
			if nameable(f.Type()) {
				w.line("\tvar _ *%s = &x.%s", paren(w.typ(f.Type())), f.Name())
			}
		}
	case *types.Interface:
		if nameable(u) && !closed(u) {
			w.line("\tvar i %s = x", w.typ(u))
			if !strings.HasSuffix(w.p.Path(), "connect") { // they grow with the schema
				w.line("\tx = i")
			}
			w.line("\t_ = i")
		}
		return
	default:
		if nameable(u) {
			w.line("\t_ = (*%s)(y)", paren(w.typ(u))) // pointers convert where both are the same
		}
	}
	for s := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		m := s.Obj().(*types.Func)
		if !m.Exported() {
			continue
		}
		recv := "y"
		if types.NewMethodSet(t).Lookup(nil, m.Name()) != nil {
			recv = "x"
		}
		if nameable(m.Signature()) {
			w.line("\tvar _ %s = %s.%s", w.typ(types.NewSignatureType(nil, nil, nil, m.Signature().Params(), m.Signature().Results(), m.Signature().Variadic())), recv, m.Name())
		} else {
			w.line("\t_ = %s.%s", recv, m.Name())
		}
	}
}

func paren(s string) string { return "(" + s + ")" }

func untyped(t types.Type) bool {
	b, ok := t.(*types.Basic)
	return ok && b.Info()&types.IsUntyped != 0
}

func generic(t types.Type) bool {
	switch t := t.(type) {
	case *types.Named:
		return t.TypeParams().Len() > 0
	case *types.Signature:
		return t.TypeParams().Len() > 0
	}
	return false
}

// closed reports whether only the package itself can implement i.
func closed(i *types.Interface) bool {
	for m := range i.Methods() {
		if !m.Exported() {
			return true
		}
	}
	return false
}

// nameable reports whether another package can write the type down.
func nameable(t types.Type) bool {
	switch t := t.(type) {
	case *types.Named:
		return (t.Obj().Exported() || t.Obj().Pkg() == nil) && !strings.Contains(pathOf(t.Obj()), "/internal/") && all(t.TypeArgs().Types())
	case *types.Alias:
		return nameable(types.Unalias(t))
	case *types.Pointer:
		return nameable(t.Elem())
	case *types.Slice:
		return nameable(t.Elem())
	case *types.Array:
		return nameable(t.Elem())
	case *types.Chan:
		return nameable(t.Elem())
	case *types.Map:
		return nameable(t.Key()) && nameable(t.Elem())
	case *types.Signature:
		return tuple(t.Params()) && tuple(t.Results())
	case *types.Struct:
		for f := range t.Fields() {
			if !f.Exported() || !nameable(f.Type()) {
				return false
			}
		}
	case *types.Interface:
		for m := range t.Methods() {
			if !m.Exported() || !nameable(m.Signature()) {
				return false
			}
		}
	}
	return true
}

func pathOf(o types.Object) string {
	if o.Pkg() == nil {
		return ""
	}
	return "/" + o.Pkg().Path() + "/"
}

func all(ts func(func(types.Type) bool)) bool {
	for t := range ts {
		if !nameable(t) {
			return false
		}
	}
	return true
}

func tuple(t *types.Tuple) bool {
	for v := range t.Variables() {
		if !nameable(v.Type()) {
			return false
		}
	}
	return true
}
