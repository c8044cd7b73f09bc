package main

import "github.com/spf13/cobra"

type lossFunc func(a *app, c *cobra.Command, args []string) ([]string, error)
