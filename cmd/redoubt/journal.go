package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/journal"
)

func journalCommand(a *app) *cobra.Command {
	return parent("journal", "inspect a host's journal offline (DIR is DATA_DIR/groups/GROUP/journal)", journalDump(a), journalVerify(a))
}

func journalDump(a *app) *cobra.Command {
	var from, to uint64
	c := &cobra.Command{
		Use: "dump DIR", Short: "print one line for each journal record (with --json, one JSON document per line)", Args: args("DIR"),
		RunE: a.runE(func(_ *cobra.Command, args []string) error {
			if err := refuseEncrypted(args[0]); err != nil {
				return err
			}
			err := journal.Dump(args[0], a.out, journal.DumpOptions{FS: vfs.OS, JSON: a.json, From: redoubt.LSN(from), To: redoubt.LSN(to)})
			return whereJournals(err)
		}),
	}
	c.Flags().Uint64Var(&from, "from", 0, "LSN (log sequence number) of the first record to print")
	c.Flags().Uint64Var(&to, "to", 0, "LSN of the last record to print (default: the end of the journal)")
	return c
}

func journalVerify(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "verify DIR", Short: "check the checksums of all journal records", Args: args("DIR"),
		RunE: a.runE(func(_ *cobra.Command, args []string) error {
			if err := refuseEncrypted(args[0]); err != nil {
				return err
			}
			r, err := journal.Verify(args[0])
			if err != nil && len(r.Problems) == 0 {
				return whereJournals(err)
			}
			bad := damage(err, "verify journal", args[0], len(r.Problems), "keep a copy of the journal directory before you try anything else")
			if a.json {
				return errors.Join(a.printJSON(r), bad)
			}
			fmt.Fprintf(a.out, "%d records in %d segments, LSN %d to %d, %s\n", r.Records, r.Segments, r.First, r.Last, iec(uint64(r.Bytes)))
			for _, n := range r.Notes {
				fmt.Fprintln(a.out, "note:", n)
			}
			for _, p := range r.Problems {
				fmt.Fprintln(a.out, "damage:", p)
			}
			return bad
		}),
	}
}

// refuseEncrypted keeps the journal of an encrypted export from being reported as damaged.
func refuseEncrypted(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, cryptfs.ParamsFile)); err != nil {
		return nil
	}
	return &redoubt.Error{Op: "read journal", Object: dir, Err: fmt.Errorf("the journal is encrypted: %w", redoubt.ErrDenied),
		Hint: "inspect a decrypted copy of the export that contains it. To make one with the recovery key, run: redoubt export decrypt DIR NEWDIR --key FILE"}
}

// whereJournals says where a journal is if there is none.
func whereJournals(err error) error {
	var e *redoubt.Error
	if errors.Is(err, redoubt.ErrNotFound) && errors.As(err, &e) && e.Hint == "" {
		e.Hint = "a group's journal is in DATA_DIR/groups/GROUP/journal, unless journal.dir is set"
	}
	return err
}

// damage turns what a verification found into an exit code.
func damage(err error, op, dir string, n int, hint string) error {
	if n == 0 {
		return err
	}
	return &redoubt.Error{Op: op, Object: dir, Err: fmt.Errorf("found damage in %d places: %w", n, redoubt.ErrCorrupt), Hint: hint}
}
