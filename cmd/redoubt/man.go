package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"
)

func manCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "man DIR", Short: "write a manual page for each command into a folder", Args: args("DIR"),
		RunE: a.runE(func(_ *cobra.Command, args []string) error {
			if err := writeManPages(args[0]); err != nil {
				return err
			}
			if a.json {
				return a.printJSON(map[string]string{"dir": args[0]})
			}
			fmt.Fprintln(a.out, "the manual pages are in", args[0])
			return nil
		}),
	}
}

func writeManPages(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	root := newRoot(&app{})
	root.DisableAutoGenTag = true
	// Not what this process's environment makes of them.
	root.Flag("server").DefValue, root.Flag("identity").DefValue = defaultServer, defaultIdentity
	quoteMarkdown(root)
	return doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "Redoubt " + root.Version, Manual: "Redoubt manual"}, dir)
}

// quoteMarkdown keeps help texts as they are written: cobra reads them as Markdown.
func quoteMarkdown(c *cobra.Command) {
	quote := strings.NewReplacer(`\`, `\\`, "*", `\*`, "_", `\_`, "<", `\<`, "|", `\|`).Replace
	c.Short, c.Long = quote(c.Short), quote(c.Long)
	c.LocalFlags().VisitAll(func(f *pflag.Flag) { f.Usage = quote(f.Usage) })
	for _, sub := range c.Commands() {
		quoteMarkdown(sub)
	}
}
