package main

import (
	"cmp"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/restore/diskrescue"
	"github.com/redoubt-dr/redoubt/internal/safeguard/keyring"
	"github.com/redoubt-dr/redoubt/target/export"
)

func exportDecrypt(a *app) *cobra.Command {
	var keyFile, dataDir string
	c := &cobra.Command{
		Use: "decrypt DIR NEWDIR", Short: "make an unencrypted copy of the directory of an open recovery point, offline", Args: args("DIR", "NEWDIR"),
		Long: `DIR is DATA_DIR/exports/GROUP/ID on a stopped node, such as a branch of unreplicated writes that cannot be
opened. In NEWDIR, each disk-N.data has the written blocks at their offsets on the disk, and journal can be read with
redoubt debug journal dump. Anyone who can read NEWDIR can read the data, so delete it afterwards.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			id, err := readKey(c, cmp.Or(keyFile, filepath.Join(a.identity, keyring.FileName)))
			if err != nil {
				return err
			}
			dir, err := filepath.Abs(args[0])
			if err != nil {
				return err
			}
			nodes, err := diskrescue.Read([]string{cmp.Or(dataDir, filepath.Join(dir, "..", "..", ".."))})
			if err != nil {
				return &redoubt.Error{Op: "read the key ring for", Object: args[0], Err: err, Hint: "stop redoubtd on this node, or name the data directory of a stopped node with --data-dir"}
			}
			keys, err := nodes.Ring.Unlock(id)
			if err != nil {
				return err
			}
			if err := export.Decrypt(c.Context(), dir, args[1], keys); err != nil {
				return err
			}
			if a.json {
				return a.printJSON(map[string]string{"dir": args[1]})
			}
			_, err = fmt.Fprintln(a.out, "wrote an unencrypted copy to", args[1])
			return err
		}),
	}
	c.Flags().StringVar(&keyFile, "key", "", "`FILE` with the recovery key or a node's key; - means standard input (default: storage.key in --identity)")
	c.Flags().StringVar(&dataDir, "data-dir", "", "data directory of any stopped node, for the key ring (default: the one that contains DIR)")
	return c
}
