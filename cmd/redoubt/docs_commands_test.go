package main

import (
	"errors"
	"fmt"
	"go/scanner"
	"go/token"
	"io"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var (
	prompt       = regexp.MustCompile(`(?m)^[ \t]*(?:[\w@:~.\[\]-]+[#$]|\$) `)
	rootPrompt   = regexp.MustCompile(`(?m)^[ \t]*# redoubt `)
	continuation = regexp.MustCompile(`\\\n`)
	substitution = regexp.MustCompile(`\$\(([^()]*)\)`)
	// shellWord matches a comment, a redirection, an operator or a word.
	shellWord   = regexp.MustCompile(`#.*|\d?[<>]+&? *[^\s|;&]+|[|;&]+|(?:'[^']*'|"[^"]*"|[^\s|;&])+`)
	redirection = regexp.MustCompile(`^\d?[<>]`)
	// wrapper matches the words that may precede a command.
	wrapper     = regexp.MustCompile(`^(sudo|time|watch|exec|if|then|do|until|while|!|-\w+|\w+=.*)$`)
	placeholder = regexp.MustCompile(`^[A-Z]|[$%…]|\.\.\.`)
	lowerWord   = regexp.MustCompile(`^[a-z][a-z-]*$`)
	// simulatorNode matches the node that a step of the simulator names before its command.
	simulatorNode = regexp.MustCompile(`^[a-z]\d$`)
	// formatHeader matches the first line of a signed document.
	formatHeader = regexp.MustCompile(`^redoubt [a-z ]+ \d+\b`)
	// alternatives matches the second and later choices in "commit|change|cancel".
	alternatives = regexp.MustCompile(`\|\S*`)
	// commandInProse matches from "redoubt" to the end of the clause.
	commandInProse = regexp.MustCompile("(?:^|[\\s\"`(])redoubt ((?:[^,;:.()\"`\\n]|[.:]\\w)*)")
)

// proseAfterRedoubt are words after which "redoubt" is the name of the program, not a command line.
var proseAfterRedoubt = []string{"and", "command", "is", "or", "program"}

// badCommandsInPages checks the redoubt commands in all pages. The changelog may name old ones,
// and the format pages quote file headers that begin with "redoubt".
func badCommandsInPages(files tree) (problems []string) {
	for _, name := range files.matching(`\.md$`) {
		if name == "CHANGELOG.md" || path.Dir(name) == "docs/internals/formats" {
			continue
		}
		check := func(line string, complete bool) {
			for _, words := range redoubtCommands(line) {
				if err := validateCommand(words, complete); err != nil && !simulatorNode.MatchString(words[0]) {
					problems = append(problems, fmt.Sprintf("%s: %s: %v", name, strings.TrimSpace(line), err))
				}
			}
		}
		page := parsePage(files[name])
		for _, span := range page.spans {
			check(strings.ReplaceAll(prompt.ReplaceAllString(span, ""), ", ", "; "), false)
		}
		for _, block := range page.blocks {
			for _, line := range typedLines(block) {
				check(line, true)
			}
		}
	}
	return problems
}

// typedLines returns the command lines of a code block. If it has prompts, the other lines are output.
func typedLines(block string) (lines []string) {
	block = rootPrompt.ReplaceAllString(continuation.ReplaceAllString(block, " "), "$$ redoubt ")
	hasPrompts := prompt.MatchString(block)
	for line := range strings.Lines(block) {
		if !hasPrompts || prompt.MatchString(line) {
			lines = append(lines, prompt.ReplaceAllString(line, ""))
		}
	}
	return lines
}

// redoubtCommands returns the arguments of each redoubt command in a line of shell.
func redoubtCommands(line string) (commands [][]string) {
	for _, m := range substitution.FindAllStringSubmatch(line, -1) {
		commands = append(commands, redoubtCommands(m[1])...)
	}
	var words []string
	for _, word := range append(shellWord.FindAllString(substitution.ReplaceAllString(line, "OUTPUT"), -1), ";") {
		switch {
		case strings.ContainsAny(word[:1], "|;&#"):
			if len(words) > 1 && path.Base(words[0]) == "redoubt" && (words[0] == "redoubt" || strings.Contains(words[0], "bin/")) {
				commands = append(commands, words[1:])
			}
			words = nil
		case redirection.MatchString(word), len(words) == 0 && wrapper.MatchString(word):
		default:
			words = append(words, strings.Trim(word, `'"[]`))
		}
	}
	return commands
}

// badCommandsInCode checks the commands that strings of the product name, such as hints.
func badCommandsInCode(files tree) (problems []string) {
	root := documentedRoot()
	for _, name := range files.matching(`\.go$`) {
		isTool := strings.HasPrefix(name, "bench/") || strings.HasPrefix(name, "internal/testkit/simulator/")
		if isTool || strings.HasSuffix(name, "_test.go") || !strings.Contains(files[name], "redoubt ") {
			continue
		}
		for _, text := range stringLiterals(files[name]) {
			for _, m := range commandInProse.FindAllStringSubmatch(text, -1) {
				words := withoutProse(root, strings.Fields(alternatives.ReplaceAllString(m[1], "")))
				if len(words) == 0 || slices.Contains(proseAfterRedoubt, words[0]) {
					continue
				}
				if err := validateCommand(words, false); err != nil {
					problems = append(problems, fmt.Sprintf("%s: redoubt %s: %v", name, m[1], err))
				}
			}
		}
	}
	return problems
}

func stringLiterals(source string) (texts []string) {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), []byte(source), nil, 0)
	for {
		_, kind, literal := s.Scan()
		if kind == token.EOF {
			return texts
		}
		if text, err := strconv.Unquote(literal); kind == token.STRING && err == nil && !formatHeader.MatchString(text) {
			texts = append(texts, text)
		}
	}
}

// withoutProse cuts words off where the sentence continues after a command.
func withoutProse(c *cobra.Command, words []string) []string {
	for i, word := range words {
		isWhole := !needsCommand(c) || c.Name() == "console" // which also runs without a subcommand
		if sub, _, _ := c.Find([]string{word}); sub != c {
			c = sub
		} else if isWhole && lowerWord.MatchString(word) && !strings.HasPrefix(words[i-1], "--") {
			return words[:i]
		}
	}
	return words
}

// needsCommand reports whether the first argument of c can only be a subcommand.
func needsCommand(c *cobra.Command) bool { return c.HasSubCommands() && c.Use == c.Name() }

// documentedRoot returns the command tree, with the parts that cobra adds only when it runs.
func documentedRoot() *cobra.Command {
	root := newRoot(&app{out: io.Discard, err: io.Discard})
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	root.InitDefaultVersionFlag()
	return root
}

// validateCommand checks that a command and its flags exist. For a complete command it also checks
// the flags' values and the arguments. Words in capitals are placeholders, and match anything.
func validateCommand(words []string, complete bool) error {
	c, rest, err := documentedRoot().Find(words)
	if err != nil {
		return err
	}
	c.InitDefaultHelpFlag()
	flags := c.Flags()
	if !complete {
		rest = append(rest, "VALUE") // the last flag may be named without its value
	}
	flagErr := flags.ParseAll(rest, func(f *pflag.Flag, value string) error {
		f.Changed = true
		if _, writesFile := f.Value.(*pngFile); writesFile || !complete {
			return nil
		}
		if err := flags.Set(f.Name, value); err != nil && !placeholder.MatchString(value) {
			return err
		}
		return nil
	})
	if needsCommand(c) && flags.NArg() > 0 {
		if placeholder.MatchString(flags.Arg(0)) {
			return nil // the flags depend on the command
		}
		return fmt.Errorf("unknown command %q of %s", flags.Arg(0), c.CommandPath())
	}
	abbreviated := slices.ContainsFunc(words, func(w string) bool { return w == "..." || w == "…" })
	if flagErr != nil || !complete || abbreviated || flags.Changed("help") {
		return flagErr
	}
	return errors.Join(c.ValidateArgs(flags.Args()), c.ValidateRequiredFlags(), c.ValidateFlagGroups())
}
