package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/russross/blackfriday/v2"
)

const (
	repositoryRoot = "../.."
	manualIndex    = "docs/README.md"
)

// A tree holds the contents of the repository's files, by their path from its root.
type tree map[string]string

// A docCheck returns one line for each problem that it finds in a tree.
type docCheck func(tree) []string

var docChecks = map[string]docCheck{
	"links":            brokenLinks,
	"commands":         badCommandsInPages,
	"commands in code": badCommandsInCode,
	"paths in code":    missingPathsInCode,
	"index":            pagesMissingFromIndex,
	"releases":         wrongTableOfReleases,
}

func TestManual(t *testing.T) {
	files := readRepository(t)
	for name, check := range docChecks {
		t.Run(name, func(t *testing.T) {
			for _, problem := range check(files) {
				t.Error(problem)
			}
		})
	}
}

// Each check accepts a correct tree, and reports exactly the error that is planted in it.
func TestManualChecksFindPlantedErrors(t *testing.T) {
	const page, fence = "docs/guides/a.md", "```"
	block := func(lines string) string { return "1. Run:\n\n   " + fence + "\n   " + lines + "\n   " + fence + "\n" }
	correct := tree{
		manualIndex: "[A](guides/a.md#the---at-flag-1), [code](../cmd), [web](https://example.org/none.md)",
		page: "# The `--at` flag\n\n## The `--at` flag\n\n[Top](#the---at-flag), `redoubt group show`, `redoubt COMMAND --help`\n\n" +
			block("t1# sudo redoubt --json status GROUP | jq . # a comment\n   redoubt is only output here") +
			block("redoubt link set wan 'mon 2MiB, 1MiB' \\\n     --timeout DURATION > file"),
		"cmd/a.go": `package a; const hint = "run redoubt group unprotect %s --alone to stop, or see docs/guides/a.md#the---at-flag."`,
	}
	for name, check := range docChecks {
		if problems := check(correct); len(problems) > 0 {
			t.Errorf("%s: a correct tree has problems: %q", name, problems)
		}
	}
	for _, c := range []struct{ check, file, planted, want string }{
		{"links", page, "[B](b.md)", "docs/guides/b.md does not exist"},
		{"links", page, "![B](../images/b.png)", "docs/images/b.png does not exist"},
		{"links", page, `<img src="b.png">`, "docs/guides/b.png does not exist"},
		{"links", page, "| a |\n|---|\n| [B](#none) |", "has no heading #none"},
		{"links", page, "[B](#comment)\n\n" + fence + "\n# comment\n" + fence, "has no heading #comment"},
		{"commands", page, "`redoubt stauts`", `unknown command "stauts"`},
		{"commands", page, "`redoubt group\nerase`", `unknown command "erase"`},
		{"commands", page, "`redoubt status [--none]`", "unknown flag: --none"},
		{"commands", page, block("t1# redoubt group show"), "GROUP is missing"},
		{"commands", page, block("$ cat token | sudo redoubt join - extra"), "unexpected argument"},
		{"commands", page, block(`echo "$(bin/redoubt points)"`), "GROUP is missing"},
		{"commands", page, block("redoubt status --timeout 5"), "--timeout"},
		{"commands", page, block("redoubt vm screenshot web"), "required flag"},
		{"commands in code", "cmd/a.go", `const b = "see redoubt node lsit for more"`, `unknown command "lsit"`},
		{"commands in code", "cmd/a.go", `const b = "run redoubt status %s --none first"`, "unknown flag: --none"},
		{"paths in code", "cmd/a.go", "// See docs/guides/b.md.", "docs/guides/b.md does not exist"},
		{"paths in code", "packaging/a", "/usr/share/doc/redoubt/docs/guides/a.md#none", "has no heading #none"},
		{"releases", "scripts/releases.txt", "1.0.0 0123abcd", "1.0.0 0123abcd"},
		{"index", "docs/guides/b.md", "# B", "does not link to docs/guides/b.md"},
	} {
		planted := maps.Clone(correct)
		planted[c.file] += "\n\n" + c.planted + "\n"
		if got := docChecks[c.check](planted); len(got) != 1 || !strings.Contains(got[0], c.want) {
			t.Errorf("%s, with %q: got %q, want one problem with %q", c.check, c.planted, got, c.want)
		}
	}
}

// readRepository reads the files that git tracks or would add.
func readRepository(t *testing.T) tree {
	if _, err := os.Stat(filepath.Join(repositoryRoot, ".git")); err != nil {
		t.Skip("not a git checkout")
	}
	list, err := exec.Command("git", "-C", repositoryRoot, "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	if err != nil {
		t.Fatal("git ls-files:", err)
	}
	files := tree{}
	for _, name := range strings.FieldsFunc(string(list), func(r rune) bool { return r == 0 }) {
		if b, err := os.ReadFile(filepath.Join(repositoryRoot, name)); err == nil { // a tracked file may be deleted
			files[name] = string(b)
		}
	}
	return files
}

// matching returns the sorted paths that match a regular expression.
func (files tree) matching(pattern string) []string {
	re := regexp.MustCompile(pattern)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(files)), func(name string) bool { return !re.MatchString(name) })
}

// resolve checks that name is a file or directory, and that a page has the anchor, if one is given.
func (files tree) resolve(name, anchor string) error {
	text, isFile := files[name]
	switch {
	case !isFile && name != "." && len(files.matching("^"+regexp.QuoteMeta(name)+"/")) == 0:
		return errors.New(name + " does not exist")
	case anchor != "" && path.Ext(name) == ".md" && !parsePage(text).anchors[anchor]:
		return fmt.Errorf("%s has no heading #%s", name, anchor)
	}
	return nil
}

// markdownPage is what the checks need of a Markdown file.
type markdownPage struct {
	anchors              map[string]bool
	links, spans, blocks []string
}

var (
	fencedBlock   = regexp.MustCompile("(?ms)^[ \t>]*```(\\w*)[^`\n]*\n(.*?)^[ \t>]*```[ \t]*$")
	htmlAttribute = regexp.MustCompile(`\b(href|src|id|name)="([^"]*)"`)
	urlScheme     = regexp.MustCompile(`^[a-z]+:`)
)

func parsePage(text string) markdownPage {
	p := markdownPage{anchors: map[string]bool{}}
	// Fenced blocks are cut out first, because the parser misreads those inside list items.
	for _, m := range fencedBlock.FindAllStringSubmatch(text, -1) {
		if slices.Contains([]string{"", "sh", "bash", "shell", "console"}, m[1]) {
			p.blocks = append(p.blocks, m[2])
		}
	}
	parser := blackfriday.New(blackfriday.WithExtensions(blackfriday.Tables | blackfriday.NoIntraEmphasis | blackfriday.SpaceHeadings))
	parser.Parse([]byte(fencedBlock.ReplaceAllString(text, "") + "\n")).Walk(func(n *blackfriday.Node, entering bool) blackfriday.WalkStatus {
		if entering {
			p.add(n)
		}
		return blackfriday.GoToNext
	})
	return p
}

func (p *markdownPage) add(n *blackfriday.Node) {
	switch n.Type {
	case blackfriday.Heading:
		first := headingAnchor(n)
		anchor := first
		for i := 1; p.anchors[anchor]; i++ {
			anchor = fmt.Sprintf("%s-%d", first, i)
		}
		p.anchors[anchor] = true
	case blackfriday.Link, blackfriday.Image:
		p.links = append(p.links, string(n.Destination))
	case blackfriday.Code:
		p.spans = append(p.spans, strings.NewReplacer("\n", " ", `\|`, "|").Replace(string(n.Literal)))
	case blackfriday.CodeBlock:
		p.blocks = append(p.blocks, string(n.Literal))
	case blackfriday.HTMLSpan, blackfriday.HTMLBlock:
		for _, m := range htmlAttribute.FindAllStringSubmatch(string(n.Literal), -1) {
			if m[1] == "href" || m[1] == "src" {
				p.links = append(p.links, m[2])
			} else {
				p.anchors[m[2]] = true
			}
		}
	}
}

// headingAnchor follows GitHub: lower case, hyphens for spaces, and no other punctuation than - and _.
func headingAnchor(heading *blackfriday.Node) string {
	var text []byte
	heading.Walk(func(n *blackfriday.Node, _ bool) blackfriday.WalkStatus {
		text = append(text, n.Literal...)
		return blackfriday.GoToNext
	})
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ', r == '-':
			return '-'
		case r == '_', unicode.IsLetter(r), unicode.IsDigit(r):
			return unicode.ToLower(r)
		}
		return -1
	}, string(text))
}

// linkTarget returns the path and the anchor that a link in a page refers to.
func linkTarget(page, link string) (name, anchor string) {
	name, anchor, _ = strings.Cut(link, "#")
	if name == "" {
		return page, anchor
	}
	return path.Join(path.Dir(page), name), anchor
}

func brokenLinks(files tree) (problems []string) {
	for _, page := range files.matching(`\.md$`) {
		for _, link := range parsePage(files[page]).links {
			if urlScheme.MatchString(link) {
				continue
			}
			if err := files.resolve(linkTarget(page, link)); err != nil {
				problems = append(problems, fmt.Sprintf("%s: link %s: %v", page, link, err))
			}
		}
	}
	return problems
}

// docsPath matches a path into this repository's manual, but not one that is part of a URL.
var docsPath = regexp.MustCompile(`(?:^|[^\w/.-]|\.\./|doc/redoubt/)(docs/[\w./-]*[\w*$])(?:#([\w-]+))?`)

func missingPathsInCode(files tree) (problems []string) {
	for _, name := range files.matching(`\.(go|proto|tsx?|sh)$|^packaging/|^Makefile$`) {
		if strings.HasSuffix(name, "_test.go") || !strings.Contains(files[name], "docs/") { // tests invent paths
			continue
		}
		for _, m := range docsPath.FindAllStringSubmatch(files[name], -1) {
			target := m[1]
			if strings.ContainsAny(target, "*$") { // a pattern or a template
				target = path.Dir(target)
			}
			if err := files.resolve(target, m[2]); err != nil {
				problems = append(problems, fmt.Sprintf("%s: %v", name, err))
			}
		}
	}
	return problems
}

func wrongTableOfReleases(files tree) []string {
	const list, guide = "scripts/releases.txt", "docs/guides/upgrade.md"
	release := regexp.MustCompile(`(?m)^\d+\.\d+\.\d+ +[0-9a-f]+\b`)
	table := strings.NewReplacer("| ", "", "`", "").Replace(files[guide])
	if got, want := release.FindAllString(table, -1), release.FindAllString(files[list], -1); !slices.Equal(got, want) {
		return []string{fmt.Sprintf("%s lists the releases %q, but %s has %q", guide, got, list, want)}
	}
	return nil
}

// pagesMissingFromIndex exempts the format pages, which have an index of their own.
func pagesMissingFromIndex(files tree) (problems []string) {
	listed := []string{manualIndex}
	for _, index := range []string{manualIndex, "docs/internals/formats.md"} {
		for _, link := range parsePage(files[index]).links {
			if name, _ := linkTarget(index, link); index == manualIndex || path.Dir(name) == "docs/internals/formats" {
				listed = append(listed, name)
			}
		}
	}
	for _, page := range files.matching(`^docs/.*\.md$`) {
		if !slices.Contains(listed, page) {
			problems = append(problems, manualIndex+" does not link to "+page)
		}
	}
	return problems
}

// Every "ca issue" command that users are shown has both required flags.
func TestCertificateCommandsAreWhole(t *testing.T) {
	issue := regexp.MustCompile("redoubt ca issue [^`\n]*--role [^`\n]*")
	n := 0
	for _, dir := range []string{"../../packaging", "../../README.md", "../../docs", "../../cmd/redoubtd", "../../internal/daemon", "../../internal/base/pki"} {
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			b, err := os.ReadFile(path)
			for _, m := range issue.FindAll(b, -1) {
				n++
				if !strings.Contains(string(m), "--name") {
					t.Errorf("%s: %s", path, m)
				}
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
	if n < 5 {
		t.Errorf("found %d only", n)
	}
}
