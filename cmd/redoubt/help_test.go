package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func outputOf(t *testing.T, args ...string) string {
	t.Helper()
	var out strings.Builder
	root := newRoot(&app{out: &out, err: &out})
	root.SetArgs(args)
	if err := root.Execute(); err != nil {
		t.Fatalf("%q: %v", args, err)
	}
	return out.String()
}

func TestMainHelpFitsOneScreen(t *testing.T) {
	text := outputOf(t, "--help")
	listed := regexp.MustCompile(`(?m)^.{8}  (\w+(?: \w+)?)  `).FindAllStringSubmatch(text, -1)
	if strings.Count(text, "\n") > 22 || len(listed) < 12 || text != outputOf(t, "help") {
		t.Errorf("the main help lists %d commands:\n%s", len(listed), text)
	}
	for _, m := range listed {
		if err := validateCommand(strings.Fields(m[1]), false); err != nil {
			t.Error(err)
		}
	}
	all, completed := outputOf(t, "help", "--all"), "\n"+outputOf(t, cobra.ShellCompRequestCmd, "")
	for _, c := range documentedRoot().Commands() {
		if strings.Contains(all, "\n  "+c.Name()+" ") == c.Hidden || strings.Contains(completed, "\n"+c.Name()+"\t") == c.Hidden {
			t.Errorf("help --all or completion is wrong about %s (hidden: %t)", c.Name(), c.Hidden)
		}
	}
}

func TestHelpWrapsBetweenWords(t *testing.T) {
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		text := outputOf(t, append([]string{"help", "--all"}, strings.Fields(c.CommandPath())[1:]...)...)
		for line := range strings.SplitSeq(text+firstScreen, "\n") {
			if displayWidth(line) > 80 || line == "Aliases:" {
				t.Errorf("%s: %q", c.CommandPath(), line)
			}
		}
		words := strings.Fields(text)
		for _, word := range strings.Fields(c.Long + " " + c.Example + " " + c.LocalFlags().FlagUsages()) {
			if !slices.Contains(words, word) {
				t.Errorf("%s: the help lacks %q", c.CommandPath(), word)
			}
		}
		if c.Name() == "delete" || c.Name() == "drop" {
			t.Errorf("%s: the verb for removal is remove", c.CommandPath())
		}
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(newRoot(&app{}))
}
