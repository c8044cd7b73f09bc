package main

import "github.com/spf13/cobra"

func archiveCommand(a *app) *cobra.Command {
	c := parent("archive", "keep encrypted, locked copies of recovery points in S3, and recover from them", append(archiveSiteCommands(a), archiveBucketCommands(a)...)...)
	c.Long = `The subcommands points, restore, serve, files and verify need only the bucket, its credentials and the site's
recovery key. They work on any computer, even if both sites are lost.`
	c.AddCommand(archiveSettingsCommand(a))
	return c
}
