package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

func vmDefinitionCommand(a *app) *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use: "definition GROUP|IMAGE", Short: "verify and print the domain XML or Proxmox configuration that is replicated with a VM's disks", Args: args("GROUP|IMAGE"),
		Long: `GROUP is a group on this host. IMAGE is a file exported from the extra disk in which Redoubt stores
the VM's definition (the disk named "` + vm.DefinitionDisk + `"). The path of IMAGE must contain a slash.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			d, err := a.readDefinition(c.Context(), args[0])
			switch {
			case err != nil:
				return err
			case a.json:
				return a.printJSON(d)
			case all:
				return d.Dump(a.out)
			}
			_, err = io.WriteString(a.content(), d.Text())
			return err
		}),
	}
	c.Flags().BoolVar(&all, "all", false, "also list the VM's disks and files")
	return c
}

func (a *app) readDefinition(ctx context.Context, of string) (*vm.Definition, error) {
	refuse := func(err error) (*vm.Definition, error) {
		return nil, &redoubt.Error{Op: "read the definition of", Object: of, Err: err,
			Hint: "to read the VM definition of a recovery point, run on a node: redoubt export --to ./machine.img GROUP/" + vm.DefinitionDisk + " --at latest, then redoubt vm definition ./machine.img"}
	}
	path := of
	if !strings.Contains(of, "/") {
		_, g, err := a.findGroup(ctx, of)
		if err != nil {
			return refuse(err)
		}
		path = ""
		for _, d := range g.GetDisks() {
			if d.Name == vm.DefinitionDisk {
				path = d.Path
			}
		}
	}
	if path == "" {
		return refuse(fmt.Errorf("the group is not a VM on this host: %w", redoubt.ErrNotFound))
	}
	image, err := os.Open(path)
	if err != nil {
		return refuse(err)
	}
	defer image.Close()
	d, err := vm.Read(image)
	if err != nil {
		return refuse(err)
	}
	return d, nil
}
