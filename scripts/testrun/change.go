package main

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// change is the files that differ from the base commit. Nothing else decides what CI runs.
type change []string

// onlyDocuments reports whether documents have changed, and nothing else.
func (c change) onlyDocuments() bool {
	isOther := func(file string) bool { return !isDocument(file) && file != passedFile }
	return slices.ContainsFunc(c, isDocument) && !slices.ContainsFunc(c, isOther)
}

func isDocument(file string) bool {
	return strings.HasSuffix(file, ".md") || strings.HasPrefix(file, "docs/images/")
}

// selects reports whether the target "changed" runs a test. CI runs the whole unit tier besides,
// unless only documents have changed.
func (c change) selects(t *test) bool {
	switch {
	case t.group.tier == unit:
		return t.namesDocument && c.onlyDocuments()
	case !slices.Contains([]tier{system, platform, broken}, t.group.tier):
		return false
	case slices.Contains(c, t.file):
		return true
	case !t.inSample():
		return false
	case t.group.always && !c.onlyDocuments():
		return true
	}
	return c.concerns(t)
}

// repeats reports whether CI runs a test again that passed before the change.
func (c change) repeats(t *test) bool {
	if t.group.tier == unit && !c.onlyDocuments() {
		return len(c) > 0
	}
	return len(c) > 0 && c.selects(t)
}

func (t *test) inSample() bool {
	return t.group.sample == "" || slices.Contains(strings.Fields(t.group.sample), path.Base(t.name))
}

// rules returns the rules for the code that a test covers.
func (t *test) rules() []string {
	if t.group.code == nil && t.group.tier == system && !t.group.always {
		return []string{t.pkg + "/"}
	}
	return t.group.code
}

// touches reports whether "all" repeats a test that has passed: if the change concerns it, or the
// code of its package. CI runs the small sizes of the tests that it selects.
func (c change) touches(t *test) bool {
	return c.concerns(t) || t.pkg != systemTests && slices.ContainsFunc(c, func(file string) bool {
		return path.Dir(file) == t.pkg && path.Ext(file) == ".go" && !isPackageTest(file)
	})
}

// concerns reports whether a test's own file has changed, or code that the table lists for it.
func (c change) concerns(t *test) bool {
	return slices.ContainsFunc(c, func(file string) bool {
		if file == t.file || file == "go.mod" && t.rules() != nil { // It names the compiler and every library.
			return true
		}
		return slices.ContainsFunc(t.rules(), func(rule string) bool { return matches(rule, file) })
	})
}

// matches reports whether a rule of the table covers a file. A rule is the start of a path, but
// covers documents and package tests only if it is their whole path.
func matches(rule, file string) bool {
	return file == rule || strings.HasPrefix(file, rule) && !isDocument(file) && !isPackageTest(file)
}

// checkRules fails for a rule that matches no file below root. After a file has moved, such a rule
// would silently stop selecting its tests.
func checkRules(root fs.FS, table []*group) error {
	var unmatched []string
	for _, g := range table {
		unmatched = append(unmatched, g.code...)
	}
	err := fs.WalkDir(root, ".", func(file string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case !d.IsDir():
			unmatched = slices.DeleteFunc(unmatched, func(rule string) bool { return matches(rule, file) })
		case file == "bin" || d.Name() == ".git" || d.Name() == "node_modules":
			return fs.SkipDir
		}
		return nil
	})
	if err == nil && len(unmatched) > 0 {
		return fmt.Errorf("%s has rules that match no file: %s", tableFile, strings.Join(unmatched, ", "))
	}
	return err
}

// selectsUnderRace reports whether CI runs a test under the race detector: if it is in
// x_test.go, and that file or x.go changed.
func (c change) selectsUnderRace(t *test) bool {
	changed := slices.Contains(c, t.file) || slices.Contains(c, strings.TrimSuffix(t.file, "_test.go")+".go")
	return changed && runsUnderRace(t) && !slices.Contains(raceSlow, t.name)
}

func isPackageTest(file string) bool {
	return strings.HasSuffix(file, "_test.go") && !strings.HasPrefix(file, systemTests+"/")
}

// currentChange compares the working tree at dir with the commit that BASE names, or else with defaultBase.
func currentChange(dir string) (change, error) {
	base := os.Getenv("BASE")
	if base == "" {
		var err error
		if base, err = defaultBase(dir); err != nil {
			return nil, err
		}
	}
	c, err := changeSince(dir, base)
	if err == nil {
		fmt.Fprintf(os.Stderr, "%d files differ from %.12s\n", len(c), base)
	}
	return c, err
}

// changeSince compares the working tree at dir with a commit.
func changeSince(dir, base string) (change, error) {
	files, err := git(dir, "diff", "--name-only", "--no-renames", "-z", base, "--")
	if err != nil {
		return nil, fmt.Errorf("%w; in a shallow clone, run git fetch --unshallow", err)
	}
	c := strings.FieldsFunc(files, func(r rune) bool { return r == 0 })
	if i := slices.Index(c, "go.mod"); i >= 0 {
		before, errBefore := git(dir, "show", base+":go.mod")
		after, errAfter := os.ReadFile(filepath.Join(dir, "go.mod"))
		if errBefore == nil && errAfter == nil && onlyAddsModules(before, string(after)) {
			c = slices.Delete(c, i, i+1) // Only changed files can import the new modules.
		}
	}
	return c, nil
}

// onlyAddsModules reports whether two versions of go.mod differ only by requirements for new modules,
// by comments, and in their layout.
func onlyAddsModules(before, after string) bool {
	old, now := directives(before), directives(after)
	for directive := range now {
		if strings.HasPrefix(directive, "require ") && !old[directive] {
			delete(now, directive)
		}
	}
	return maps.Equal(old, now)
}

// directives returns the lines of a go.mod, with the verb of a block before each line in it.
func directives(text string) map[string]bool {
	set, block := map[string]bool{}, ""
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "//")
		switch line = strings.Join(strings.Fields(line), " "); {
		case line == ")":
			block = ""
		case strings.HasSuffix(line, "("):
			block = strings.TrimSuffix(line, "(")
		case line != "":
			set[block+line] = true
		}
	}
	return set
}

func git(dir string, args ...string) (string, error) {
	cmd := exec.Command("git", args...)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(out)), nil
}
