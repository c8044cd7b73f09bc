package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/relay/spool"
)

func spoolCommand(a *app) *cobra.Command {
	dump := &cobra.Command{
		Use: "dump DIR", Short: "print one line for each spool file and each batch of writes in it", Args: args("DIR"),
		RunE: a.runE(func(_ *cobra.Command, args []string) error { return dumpSpools(a, args[0]) }),
	}
	verify := &cobra.Command{
		Use: "verify DIR", Short: "check the checksums of all spooled writes", Args: args("DIR"),
		RunE: a.runE(func(_ *cobra.Command, args []string) error { return verifySpools(a, args[0]) }),
	}
	return parent("spool", "inspect the writes that a relay holds on disk, offline (DIR is DATA_DIR/relay or a directory in it)", dump, verify)
}

type spoolReport struct {
	Dir string `json:"dir"`
	spool.Report
}

func (r spoolReport) err() error {
	return damage(nil, "verify the spools in", r.Dir, len(r.Damage), "when the relay tries to forward the damaged writes, the protected host resends those writes or the blocks that they changed")
}

func (r spoolReport) printDamage(w io.Writer) {
	for _, d := range r.Damage {
		fmt.Fprintln(w, "damage:", d)
	}
}

// checkSpools reads the spools in and below dir.
func checkSpools(dir string, dump io.Writer) (spoolReport, error) {
	r, ofRelay := spoolReport{dir, spool.Report{Damage: []string{}}}, false
	err := filepath.WalkDir(filepath.Clean(dir)+"/", func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.IsDir() {
			return r.Check(vfs.OS, path, dump)
		}
		ofRelay = ofRelay || e.Name() == spool.InstanceFile
		return nil
	})
	if unrelated := err == nil && r.Files == 0 && !ofRelay; unrelated || errors.Is(err, fs.ErrNotExist) {
		err = &redoubt.Error{Op: "read the relay's stored writes in", Object: dir, Err: redoubt.ErrNotFound, Hint: "give the DATA_DIR/relay directory of a stopped relay, or one of its subdirectories"}
	}
	return r, err
}

func dumpSpools(a *app, dir string) error {
	var r spoolReport
	err := a.printDump(dir, func(w io.Writer) (err error) {
		if r, err = checkSpools(dir, w); err == nil {
			r.printDamage(w)
		}
		return err
	})
	return cmp.Or(err, r.err())
}

func verifySpools(a *app, dir string) error {
	r, err := checkSpools(dir, io.Discard)
	if err != nil {
		return err
	}
	if a.json {
		return errors.Join(a.printJSON(r), r.err())
	}
	fmt.Fprintf(a.out, "%d batches of writes in %d files, %s\n", r.Deltas, r.Files, iec(uint64(r.Bytes)))
	r.printDamage(a.out)
	return r.err()
}
