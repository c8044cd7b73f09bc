package config

import (
	"cmp"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/timeline"
)

//go:generate go test -run ^TestReferenceIsCurrent$ -args -write

var write = flag.Bool("write", false, "rewrite the tables of docs/reference/configuration.md")

// tableBlock matches a generated table. Its marker lists prefixes of keys, and each key goes into
// the table with the longest prefix that fits.
var tableBlock = regexp.MustCompile(`(?s)(<!-- generated keys: (.*?) -->\n).*?(<!-- end -->)`)

func TestReferenceIsCurrent(t *testing.T) {
	const path = "../../../docs/reference/configuration.md"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	descriptions, defaults := fieldComments(t), defaultTexts()
	tables := map[string]string{}
	walkKeys("", reflect.ValueOf(fullConfig()), func(key, field string, v reflect.Value) {
		if descriptions[field] == "" {
			t.Errorf("key %s has no description: add a comment to %s", key, field)
		}
		table := tableOf(string(page), key)
		if table == "" {
			t.Errorf("no table of %s takes key %s", path, key)
		}
		tables[table] += fmt.Sprintf("| `%s` | %s | %s | %s |\n", key, typeName(t, v), cmp.Or(defaults[key], "none"), descriptions[field])
	})
	want := tableBlock.ReplaceAllStringFunc(string(page), func(block string) string {
		m := tableBlock.FindStringSubmatch(block)
		return m[1] + "\n| Key | Type | Default | Meaning |\n|---|---|---|---|\n" + tables[m[2]] + "\n" + m[3]
	})
	if *write {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(page) != want {
		t.Errorf("%s is stale: run go generate ./internal/site/config", path)
	}
}

func tableOf(page, key string) (table string) {
	longest := -1
	for _, m := range tableBlock.FindAllStringSubmatch(page, -1) {
		for _, prefix := range strings.Fields(m[2]) {
			if prefix = strings.TrimSuffix(prefix, "*"); strings.HasPrefix(key, prefix) && len(prefix) > longest {
				table, longest = m[2], len(prefix)
			}
		}
	}
	return table
}

// fullConfig returns a configuration with every section and one entry in each list of sections,
// preset as the decoder does it.
func fullConfig() *Config {
	var fill func(v reflect.Value)
	fill = func(v reflect.Value) {
		switch {
		case v.Kind() == reflect.Pointer:
			v.Set(reflect.New(v.Type().Elem()))
			fill(v.Elem())
		case isSectionList(v):
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			fill(v.Index(0))
		case v.Kind() == reflect.Struct:
			if p, ok := v.Addr().Interface().(interface{ preset() }); ok {
				p.preset()
			}
			for i := range v.NumField() {
				fill(v.Field(i))
			}
		}
	}
	c := &Config{}
	fill(reflect.ValueOf(c).Elem())
	return c
}

func isSectionList(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct
}

// walkKeys calls visit with each key below v, its field as TYPE.FIELD, and its value.
func walkKeys(key string, v reflect.Value, visit func(key, field string, v reflect.Value)) {
	v = reflect.Indirect(v)
	for i := range v.NumField() {
		field, value := v.Type().Field(i), v.Field(i)
		switch name := field.Tag.Get("yaml"); {
		case name == "-":
		case isSectionList(value):
			walkKeys(join(key, name)+"[]", value.Index(0), visit)
		case reflect.Indirect(value).Kind() == reflect.Struct:
			walkKeys(join(key, name), value, visit)
		default:
			visit(join(key, name), v.Type().Name()+"."+field.Name, reflect.Indirect(value))
		}
	}
}

// defaultTexts returns the Default column by key. Keys without a default are left out.
func defaultTexts() map[string]string {
	// Defaults that follow from other keys are shown with placeholders for those keys.
	derived := fullConfig()
	derived.Name, derived.DataDir, derived.RunDir = "NAME", "DATA_DIR", "RUN_DIR"
	derived.Source.Groups[0].Name, derived.Console.Listen = "GROUP", "HOST:PORT"
	derived.derive()
	// These defaults are applied where the value is used.
	derived.Libvirt.TPM, derived.Libvirt.Shutdown = derived.Libvirt.TPMDir(), Duration(derived.Libvirt.ShutdownTimeout())
	derived.Libvirt.Scratch = derived.Libvirt.ScratchDir()
	derived.Target.Retention = timeline.DefaultPolicy().String()
	derived.Source.Groups[0].Link.FirstCopy = "now"

	texts := map[string]string{}
	note := func(key, _ string, v reflect.Value) {
		if texts[key] != "" || v.IsZero() && v.Kind() != reflect.Bool {
			return
		}
		text := fmt.Sprint(v.Interface())
		if _, ok := v.Interface().(Duration); ok {
			text = strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(text)
		}
		texts[key] = "`" + text + "`"
	}
	walkKeys("", reflect.ValueOf(fullConfig()), note)
	for _, f := range Check(fullConfig()) {
		hasFallback := f.Key == "metrics.listen"
		if f.Message == "is missing" && !hasFallback {
			texts[strings.ReplaceAll(f.Key, "[0]", "[]")] = "required"
		}
	}
	texts["target.scrub.rate"], texts["target.repair.rate"] = "automatic", "automatic"
	texts["source.groups[].verify.rate"] = "automatic"
	texts["console.oidc.issuer"] = "required" // Check reports an empty one as an invalid URL
	walkKeys("", reflect.ValueOf(derived), note)
	return texts
}

func typeName(t *testing.T, v reflect.Value) string {
	switch v.Interface().(type) {
	case Size:
		return "size"
	case Duration:
		return "duration"
	}
	name := map[reflect.Kind]string{reflect.String: "string", reflect.Int: "integer", reflect.Bool: "boolean", reflect.Slice: "list", reflect.Map: "map"}[v.Kind()]
	if name == "" {
		t.Errorf("the reference has no name for type %s", v.Type())
	}
	return name
}

// fieldComments returns the comments of this package's struct fields, by TYPE.FIELD.
func fieldComments(t *testing.T) map[string]string {
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	comments := map[string]string{}
	for _, name := range names {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			spec, ok := n.(*ast.TypeSpec)
			if !ok {
				return true
			}
			if s, ok := spec.Type.(*ast.StructType); ok {
				for _, f := range s.Fields.List {
					for _, field := range f.Names {
						comments[spec.Name.Name+"."+field.Name] = strings.Join(strings.Fields(f.Doc.Text()+f.Comment.Text()), " ")
					}
				}
			}
			return false
		})
	}
	return comments
}
