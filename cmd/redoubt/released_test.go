package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// The file testdata/commands-VERSION.tsv has a line for each command of the last release, with these
// fields between tabs: a command line, its exit code when no daemon runs, and each of its flags.
// To write such a file, run this test with -list-commands in a checkout of the release.
var listCommands = flag.String("list-commands", "", "write this version's commands to this absolute path")

func TestReleasedCommandsStillRun(t *testing.T) {
	if *listCommands != "" {
		if err := os.WriteFile(*listCommands, []byte(commandList(t, newRoot(&app{}))), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	list, err := os.ReadFile("testdata/commands-0.6.0.tsv")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(list)) {
		want := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		got := runWithoutDaemon(t, want[0])
		for _, field := range want {
			if !slices.Contains(got, field) {
				t.Errorf("%s: want %q, got %q", want[0], field, got[1:])
			}
		}
	}
}

// needsNoDaemon matches the commands that could use this computer or the network even without a
// daemon. A usage error stops them just before their own code, which other tests run.
var needsNoDaemon = regexp.MustCompile(`^redoubt (config check|demo|doctor|(debug )?crashtest|site init|disk (at|de)tach|server |vm |archive (files |points|restore|serve|setup|verify))`)

func commandList(t *testing.T, c *cobra.Command) string {
	var args []string
	for len(args) < 4 && c.ValidateArgs(args) != nil {
		args = append(args, "x")
	}
	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if strings.HasPrefix(f.DefValue, "/") { // stay out of this computer's directories
			args = append(args, "--"+f.Name+"=x")
		}
	})
	if needsNoDaemon.MatchString(c.CommandPath()) {
		args = append(args, "--daemon=host")
	}
	var list string
	for _, name := range append([]string{c.Name()}, c.Aliases...) {
		path := strings.TrimSuffix(c.CommandPath(), c.Name()) + name
		list += strings.Join(runWithoutDaemon(t, strings.Join(append([]string{path}, args...), " ")), "\t") + "\n"
	}
	for _, sub := range c.Commands() {
		list += commandList(t, sub)
	}
	return list
}

// runWithoutDaemon runs a command line in an empty directory, and returns the fields of its line.
func runWithoutDaemon(t *testing.T, line string) []string {
	t.Chdir(t.TempDir())
	t.Setenv("REDOUBT_SERVER", "") // they change the defaults
	t.Setenv("REDOUBT_IDENTITY", "")
	a := &app{out: io.Discard, err: io.Discard}
	root := newRoot(a)
	root.SetArgs(append(strings.Fields(line)[1:], "--socket=no.sock", "--identity=id", "--json"))
	c, err := root.ExecuteContextC(t.Context())
	if slices.ContainsFunc(c.Flags().Args(), func(arg string) bool { return arg != "x" }) {
		t.Errorf("%s: no such command", line)
	}
	fields := []string{line, fmt.Sprint("exit ", a.finish(t.Context(), err))}
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Name == "help" {
			return
		}
		fields = append(fields, fmt.Sprintf("--%s %s=%s", f.Name, f.Value.Type(), f.DefValue))
		if f.Shorthand != "" {
			fields = append(fields, "-"+f.Shorthand+" is --"+f.Name)
		}
	})
	return fields
}
