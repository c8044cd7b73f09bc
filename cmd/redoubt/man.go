package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

func manCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "man DIR", Short: "write a man page for each command to a directory", Args: args("DIR"),
		RunE: a.runE(func(_ *cobra.Command, args []string) error {
			if err := writeManPages(args[0]); err != nil {
				return err
			}
			return a.show(map[string]string{"dir": args[0]}, func(w io.Writer) { fmt.Fprintln(w, "wrote the man pages to", args[0]) })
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
	return writeManTree(root, dir)
}

// writeManTree is doc.GenManTree, which would follow symbolic links in dir.
func writeManTree(c *cobra.Command, dir string) error {
	for _, sub := range c.Commands() {
		if !sub.IsAvailableCommand() || sub.IsAdditionalHelpTopicCommand() {
			continue
		}
		if err := writeManTree(sub, dir); err != nil {
			return err
		}
	}
	var page bytes.Buffer
	if err := doc.GenMan(c, &doc.GenManHeader{Section: "1", Source: "Redoubt " + c.Root().Version, Manual: "Redoubt manual"}, &page); err != nil {
		return err
	}
	path := filepath.Join(dir, strings.ReplaceAll(c.CommandPath(), " ", "-")+".1")
	if err := vfs.WriteOutput(path, page.Bytes(), 0o666, true); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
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
