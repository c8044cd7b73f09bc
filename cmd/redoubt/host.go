package main

import "github.com/spf13/cobra"

func hostCommand(a *app) *cobra.Command {
	return parent("host", "the hosts whose disks are protected",
		hostLabelCommand(a),
	)
}
