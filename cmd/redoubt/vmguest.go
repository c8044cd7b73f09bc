package main

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server/services"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

func vmPrepareGuestCommand(a *app) *cobra.Command {
	var remove bool
	c := &cobra.Command{
		Use: "prepare-guest", Short: "inside a VM, install the unit that gives its copy new addresses", Args: args(),
		Long: `Run it as root inside a Linux VM that has Redoubt's package. The VM does not join a site, and runs
no daemon. The unit does nothing until the VM starts as a copy with address rules (see redoubt vm map).
A timer lists the VM's addresses in a file, which its host reads through the guest agent.

A protected server does not need this command, because redoubt server protect installs the unit.`,
		RunE: a.runE(func(c *cobra.Command, _ []string) (err error) {
			if os.Geteuid() != 0 {
				return &redoubt.Error{Op: "prepare this VM", Err: fmt.Errorf("only root can change its units: %w", redoubt.ErrDenied), Hint: "run the command with sudo"}
			}
			if remove {
				err = services.ReleaseGuest(c.Context())
			} else if program, findErr := findDaemonProgram(); findErr != nil {
				return findErr
			} else {
				err = services.PrepareGuest(c.Context(), program)
			}
			if err != nil {
				return err
			}
			facts := new(readdress.Surveyor).Facts(time.Now())
			return a.show(facts, func(w io.Writer) {
				if remove {
					fmt.Fprintln(w, "the unit is removed; a copy of this VM keeps its addresses")
					return
				}
				for _, line := range facts.Lines() {
					fmt.Fprintln(w, line)
				}
				fmt.Fprintln(w, "the unit is installed; set the address rules at the secondary site, with redoubt vm map")
			})
		}),
	}
	c.Flags().BoolVar(&remove, "remove", false, "remove the unit and the timer")
	return c
}
