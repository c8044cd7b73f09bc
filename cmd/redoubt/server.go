package main

import "github.com/spf13/cobra"

func serverCommand(a *app) *cobra.Command {
	return parent("server", "protect a whole running Linux server, including its root disk", serverCheckCommand(a), serverProtectCommand(a), serverReleaseCommand(a), serverRescueImage(a))
}
