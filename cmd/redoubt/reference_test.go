package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var updateReference = flag.Bool("update-reference", false, "rewrite "+commandReference)

const (
	commandReference = "docs/reference/commands.md"
	referenceHeader  = "# Commands\n\n" +
		"<!-- Generated from the help texts in cmd/redoubt by \"make generate\". Do not edit. -->\n\n" +
		"`redoubt COMMAND --help` prints the same text. See also the [conventions](cli.md) that all commands share.\n\n"
)

func TestCommandReferenceIsCurrent(t *testing.T) {
	t.Setenv("REDOUBT_SERVER", "") // they change the defaults
	t.Setenv("REDOUBT_IDENTITY", "")
	want := renderReference(newRoot(&app{out: io.Discard, err: io.Discard}))
	file := filepath.Join(repositoryRoot, commandReference)
	if *updateReference {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != want {
		t.Errorf("%s is out of date: run make generate (read error: %v)", commandReference, err)
	}
}

func renderReference(root *cobra.Command) string {
	var contents, body strings.Builder
	for _, group := range root.Groups() {
		title := strings.TrimSuffix(group.Title, ":")
		fmt.Fprintf(&body, "\n## %s\n", title)
		var links []string
		for _, c := range root.Commands() {
			if c.GroupID == group.ID && !c.Hidden {
				links = append(links, fmt.Sprintf("[%s](#redoubt-%[1]s)", c.Name()))
				renderCommand(&body, c)
			}
		}
		fmt.Fprintf(&contents, "- %s: %s\n", title, strings.Join(links, ", "))
	}
	contents.WriteString("\n## Global flags\n")
	renderFlags(&contents, root.PersistentFlags())
	return referenceHeader + contents.String() + body.String()
}

func renderCommand(w io.Writer, c *cobra.Command) {
	if c.Hidden {
		return
	}
	level := strings.Repeat("#", 2+strings.Count(c.CommandPath(), " "))
	fmt.Fprintf(w, "\n%s %s\n\n", level, c.CommandPath())
	if c.Use != c.Name() {
		fmt.Fprintf(w, "`%s %s`\n\n", c.Parent().CommandPath(), c.Use)
	}
	fmt.Fprintf(w, "%s.\n", markdownText(strings.ToUpper(c.Short[:1])+c.Short[1:]))
	for paragraph := range strings.SplitSeq(c.Long, "\n\n") {
		if strings.Contains("\n"+paragraph, "\n  ") { // an indented list or table
			fmt.Fprintf(w, "\n```text\n%s\n```\n", paragraph)
		} else if paragraph != "" {
			fmt.Fprintf(w, "\n%s\n", markdownText(paragraph))
		}
	}
	renderFlags(w, c.LocalNonPersistentFlags())
	if c.Example != "" {
		fmt.Fprintf(w, "\n```sh%s\n```\n", strings.ReplaceAll("\n"+c.Example, "\n  ", "\n"))
	}
	for _, sub := range c.Commands() {
		renderCommand(w, sub)
	}
}

func renderFlags(w io.Writer, flags *pflag.FlagSet) {
	if flags.HasAvailableFlags() {
		fmt.Fprintln(w)
	}
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		value, text := pflag.UnquoteUsage(f)
		name := strings.TrimSpace("--" + f.Name + " " + value)
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		if !slices.Contains([]string{"", "false", "0", "0s", "[]"}, f.DefValue) {
			text += " (default " + f.DefValue + ")"
		}
		fmt.Fprintf(w, "- `%s`: %s\n", name, markdownText(text))
	})
}

// markdownSyntax matches code spans, and what Markdown would interpret outside them.
var markdownSyntax = regexp.MustCompile("`[^`]*`|[*<\\\\~]|\\b_|_\\b|\"(?:redoubt|systemctl) [^\"]*\"|\\B--[a-z][a-z-]*")

// markdownText escapes help text, and formats flags and quoted commands as code.
func markdownText(s string) string {
	return markdownSyntax.ReplaceAllStringFunc(s, func(m string) string {
		switch m[0] {
		case '`':
			return m
		case '"', '-':
			return "`" + strings.Trim(m, `"`) + "`"
		}
		return `\` + m
	})
}
