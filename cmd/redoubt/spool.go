package main

import (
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
		Use: "dump DIR", Short: "print a line per file and delta", Args: args("DIR"),
		RunE: a.runE(func(_ *cobra.Command, args []string) error { return dumpSpools(a, args[0]) }),
	}
	verify := &cobra.Command{
		Use: "verify DIR", Short: "read all deltas and check every checksum", Args: args("DIR"),
		RunE: a.runE(func(_ *cobra.Command, args []string) error { return verifySpools(a, args[0]) }),
	}
	return parent("spool", "read a relay's spools offline", dump, verify)
}

type spoolReport struct {
	Dir string `json:"dir"`
	spool.Report
}

func (r spoolReport) err() error {
	return damage(nil, "read spools", r.Dir, len(r.Damage), "when the relay comes to the damage, the host ships those writes again, or what they changed")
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
	if errors.Is(err, fs.ErrNotExist) || err == nil && r.Files == 0 && !ofRelay {
		err = &redoubt.Error{Op: "read spools", Object: dir, Err: redoubt.ErrNotFound, Hint: "name DATA_DIR/relay of a relay that does not run, or a folder in it"}
	}
	return r, err
}

func dumpSpools(a *app, dir string) error {
	var b lines
	w := io.Writer(&b)
	if !a.json {
		w = a.out
	}
	r, err := checkSpools(dir, w)
	if err != nil {
		return err
	}
	if r.printDamage(w); a.json {
		err = a.printJSON(dumped{dir, b.all()})
	}
	return errors.Join(err, r.err())
}

func verifySpools(a *app, dir string) error {
	r, err := checkSpools(dir, io.Discard)
	if err != nil {
		return err
	}
	if a.json {
		return errors.Join(a.printJSON(r), r.err())
	}
	fmt.Fprintf(a.out, "%d deltas in %d files, %s\n", r.Deltas, r.Files, iec(uint64(r.Bytes)))
	r.printDamage(a.out)
	return r.err()
}
