package main

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
)

const helpColumns = 80

// firstScreen is the output of "redoubt --help". With the next prompt, it must fit 24 lines.
const firstScreen = `Usage: redoubt COMMAND [flags]

Set up    demo       try Redoubt on this computer; --console uses a browser
          site init  create the secondary site, on its first server
          join       connect this computer to the site
          host       install Redoubt on other computers, and manage them
Protect   protect    replicate disks of this host
          disk       attach, add, grow and remove protected disks
          vm         protect libvirt and Proxmox virtual machines
          server     protect this whole Linux server
Monitor   status     show what is protected, and its health
          console    open the web console
          alert      get notified by e-mail, webhook or script
          doctor     find problems, and print a fix for each
Recover   points     list the times that you can go back to
          files      list and restore files
          rollback   return a host's disks to a time before a mistake
          failover   test a recovery, or move production to the secondary site
          failback   move production back to the protected host

Run "redoubt COMMAND --help" for details.
Run "redoubt help --all" for all commands and the global flags.
`

// setUpHelp shortens the main help, adds "help --all", and wraps all help texts.
func setUpHelp(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	help, _, _ := root.Find([]string{"help"}) // it has just been added
	help.Use, help.Short, help.Long = "help [COMMAND]...", "explain a command, or list the commands", ""
	all := help.Flags().Bool("all", false, "list all commands, not only the most common ones")
	root.SetHelpFunc(func(c *cobra.Command, _ []string) {
		if c == root && !*all {
			fmt.Fprint(c.OutOrStdout(), firstScreen)
			return
		}
		printHelp(c.OutOrStdout(), c)
	})
}

var (
	// aliasSection matches cobra's list of a command's aliases, which are its former names.
	aliasSection = regexp.MustCompile(`\nAliases:\n.*\n`)
	// firstColumn matches the indentation of a line, and the command or flag that the line explains.
	firstColumn = regexp.MustCompile(`^( +\S.*?  +|  [a-z-]+ | *)`)
)

func printHelp(w io.Writer, c *cobra.Command) {
	text := joinProse(cmp.Or(c.Long, c.Short)) + "\n\n" + aliasSection.ReplaceAllString(c.UsageString(), "")
	for line := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n") {
		if len(line) > helpColumns && strings.Contains(c.Example, line) { // it must stay a valid command
			fmt.Fprintln(w, strings.Join(wrapWords(line, helpColumns-6), " \\\n    "))
			continue
		}
		label := firstColumn.FindString(line)
		fmt.Fprintln(w, wrapAfter(label, line[len(label):], helpColumns))
	}
}

// joinProse makes one line of each paragraph. Indented lines, such as those of a list, stay apart,
// unless they continue the second column of the line before.
func joinProse(text string) string {
	var lines []string
	continues := func(before, line string) bool {
		isProse := line != "" && line[0] != ' ' && before != "" && before[0] != ' '
		return isProse || strings.HasPrefix(line, "        ")
	}
	for line := range strings.SplitSeq(text, "\n") {
		if last := len(lines) - 1; last >= 0 && continues(lines[last], line) {
			lines[last] += " " + strings.TrimSpace(line)
		} else {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "\n")
}
