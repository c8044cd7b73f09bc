package main

import (
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/relay/spool"
)

// makeSpool: mkspool DIR — a spool with two deltas.
func makeSpool(ts *testscript.TestScript, _ bool, args []string) {
	s, err := spool.Open(spool.Options{FS: vfs.OS, Dir: ts.MkAbs(args[0]), FileSize: 1 << 20})
	ts.Check(err)
	ts.Check(s.Begin(spool.Run{Number: 7}, 1))
	ts.Check(s.Append(spool.Record{First: 1, Last: 4}))
	ts.Check(s.Append(spool.Record{First: 5, Last: 9, Delta: payload}))
	ts.Check(s.Rest())
}
