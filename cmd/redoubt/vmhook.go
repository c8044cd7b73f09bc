package main

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/internal/vm/move"
)

// vmHookCommand is run by the libvirt hook, with a domain's XML on its standard input.
func vmHookCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "hook RECORDS", Short: "report to the libvirt hook whether a VM may start", Hidden: true, Args: args("RECORDS"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			xml, err := io.ReadAll(c.InOrStdin())
			if err != nil {
				return err
			}
			guard := move.Guard{Records: args[0], Daemon: a.connect}
			why, err := guard.Refusal(c.Context(), string(xml))
			if why != "" {
				fmt.Fprintln(a.out, move.RefusalPrefix+why)
				return err
			}
			return errors.Join(err, guard.AllowReverts(c.Context(), filepath.Dir(a.socket), string(xml)))
		}),
	}
}
