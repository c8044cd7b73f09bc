package main

import "github.com/spf13/cobra"

func vmCommand(a *app) *cobra.Command {
	return parent("vm", "protect and recover libvirt and Proxmox virtual machines", vmListCommand(a), vmProtectCommand(a), vmReleaseCommand(a), vmStatusCommand(a), vmDefinitionCommand(a),
		vmMapCommand(a), vmCheckCommand(a), vmStartCommand(a), vmScreenshotCommand(a), vmPrepareGuestCommand(a), vmHookCommand(a))
}
