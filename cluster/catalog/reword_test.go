package catalog

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

var verb = regexp.MustCompile(`%[a-z]`)

// formatOf returns a string expression as a format, with %s for each part that is not a literal.
func formatOf(e ast.Node) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if s, err := strconv.Unquote(e.Value); err == nil {
			return s
		}
	case *ast.BinaryExpr:
		if e.Op == token.ADD {
			return formatOf(e.X) + formatOf(e.Y)
		}
	}
	return "%s"
}

// inspectSource calls visit for each syntax node of this package, except in tests and reword.go.
func inspectSource(t *testing.T, visit func(ast.Node)) {
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if name == "reword.go" || strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool { visit(n); return true })
	}
}

func TestEachRewordingMatchesAStringOfTheSource(t *testing.T) {
	formats := map[string]bool{}
	inspectSource(t, func(n ast.Node) {
		formats[verb.ReplaceAllString(strings.TrimSuffix(formatOf(n), ": %w"), "%s")] = true
	})
	// These entries include the start of the value, so that they do not match other texts.
	narrowed := map[string]string{"it has %d %v": "it has %s", "it has the %v": "it has %s",
		"%vstream of %d groups%v": "the stream of %s groups"}
	for i, r := range rewordings {
		if !formats[verb.ReplaceAllString(r.stored, "%s")] && !formats[narrowed[r.stored]] {
			t.Errorf("no string in the source has the form %q", r.stored)
		}
		sample := strings.NewReplacer("%d", "7", "%s", "x", "%v", "y z", "%c", "group pause").Replace(r.stored)
		if first := slices.IndexFunc(storedPatterns(), func(p *regexp.Regexp) bool { return p.MatchString(sample) }); first != i {
			t.Errorf("%q is matched by entry %d instead of %d", sample, first, i)
		}
		for n := range len(verb.FindAllString(r.stored, -1)) {
			if !strings.Contains(r.shown, fmt.Sprintf("$%d", n+1)) {
				t.Errorf("%q drops value %d of %q", r.shown, n+1, r.stored)
			}
		}
		if shown := rewordText(sample, "o"); strings.ContainsAny(shown, "${") {
			t.Errorf("%q is shown as %q", sample, shown)
		}
	}
}

// Reworded text in an outcome would make the catalogs of different versions differ.
func TestOnlyEntryPointsReword(t *testing.T) {
	entryPoints := []string{"DecodeOutcome", "Validate", "Permits", "PermitsProductionMove", "Instead", "Erasable", "Vacant", "ShownJobNote"}
	inspectSource(t, func(n ast.Node) {
		fn, ok := n.(*ast.FuncDecl)
		if !ok || slices.Contains(entryPoints, fn.Name.Name) || fn.Name.Name == "Propose" {
			return
		}
		ast.Inspect(fn, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			var name string
			switch f := call.Fun.(type) {
			case *ast.Ident:
				name = f.Name
			case *ast.SelectorExpr:
				if f.Sel.Name != "Validate" { // a method of another package's type
					name = f.Sel.Name
				}
			}
			if strings.HasPrefix(name, "reword") || slices.Contains(entryPoints, name) {
				t.Errorf("%s calls %s", fn.Name.Name, name)
			}
			return true
		})
	})
}

func TestOutcomeIsStoredUnchangedAndShownReworded(t *testing.T) {
	g := &Group{ID: "db", State: StatePaused, Prior: StateProtected}
	stored := outcome{err: g.refuse(OpPause)}.encode()
	for _, want := range []string{"group pause of group", "it was paused while it was Protected; allowed now, as redoubt COMMAND db: group resume"} {
		if !strings.Contains(string(stored), want) {
			t.Errorf("the outcome %q lacks %q", stored, want)
		}
	}
	_, err := DecodeOutcome(stored)
	for _, err := range []error{err, g.Permits(OpPause)} {
		const text = `run "redoubt group pause" for group db: the group is Paused: not allowed in this state`
		const hint = `the group was paused in state Protected; in this state you can run "redoubt COMMAND db" with one of these commands: group resume, group unprotect`
		if !errors.Is(err, redoubt.ErrState) || err.Error() != text || redoubt.Hint(err) != hint {
			t.Errorf("got %v, hint: %s", err, redoubt.Hint(err))
		}
	}

	results := []CommitResult{{Group: "db", Err: taken("db")}}
	value, err := DecodeOutcome(outcome{value: results}.encode())
	if err != nil {
		t.Fatal(err)
	}
	if err := value.([]CommitResult)[0].Err; !errors.Is(err, redoubt.ErrExists) || !strings.Contains(err.Error(), "in use by another host") {
		t.Errorf("the error of a batch is %v", err)
	}
}

// These texts of other packages are part of outcomes too.
func TestBorrowedTextsStayTheSame(t *testing.T) {
	open, closed := timeline.Gap{Epoch: 1, After: 2}, timeline.Gap{Epoch: 1, After: 2, Whole: 3}
	for got, want := range map[string]string{
		open.Hint():                      "the last point before it is 1:2; the next one comes when the secondary has caught up",
		closed.Hint():                    "the points next to it are 1:2 and 1:3",
		timeline.GapOverflow.String():    "journal overflow",
		timeline.GapResync.String():      "resynchronisation",
		timeline.GapReread.String():      "repeated copy",
		timeline.ProductionReason:        "production lies over it",
		timeline.LockReason:              "locked",
		fmt.Sprintf("%q", sentinels[1:]): `["invalid" "not found" "already exists" "not allowed in this state" "fenced: a later epoch has taken over" "not contiguous" "unavailable" "written by a newer version" "corrupt"]`,
	} {
		if got != want {
			t.Errorf("got %q, but older nodes store %q", got, want)
		}
	}
}

func TestShownJobNote(t *testing.T) {
	for stored, want := range map[string]string{
		"the secondary has 7 of 9 writes": "the secondary site has stored 7 of the host's 9 writes",
		"the source stopped at 1:9":       "the host stopped writing at position 1:9",
		"job 3 took its place":            "job 3 replaced this job",
		"it is busy":                      "it is busy",
	} {
		if got := ShownJobNote(stored); got != want {
			t.Errorf("%q is shown as %q, want %q", stored, got, want)
		}
	}
}
