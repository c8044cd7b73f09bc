package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestFlagsSelectSectionsAndDefaults(t *testing.T) {
	const standard = "replicated unhydrated first failover pgbench copy link resync idle groups"
	for args, want := range map[string]string{
		"":                    standard + ": 3 x 2 s, 1 GiB, long 512 MiB",
		"-quick -seconds 7":   standard + ": 3 x 7 s, 256 MiB, long 128 MiB",
		"-sections idle,copy": "idle copy: 5 x 2 s, 1 GiB, long 512 MiB",
		"-sections matrix":    "matrix: 5 x 3 s, 512 MiB, long 4 GiB",
		"-quick -match fsync": "matrix: 3 x 2 s, 512 MiB, long 1 GiB",
		"-replicate -mib 128": "matrix: 5 x 3 s, 128 MiB, long 1 GiB",
		"-compare main":       "matrix: 5 x 3 s, 512 MiB, long 4 GiB",
	} {
		o, err := parse(strings.Fields(args))
		var names []string
		for _, s := range o.sections {
			names = append(names, s.name)
		}
		got := fmt.Sprintf("%s: %d x %d s, %s, long %s", strings.Join(names, " "), o.rounds, o.seconds, size(o.size), size(o.long))
		if err != nil || got != want {
			t.Errorf("%q: got %q, %v; want %q", args, got, err, want)
		}
	}
	for _, bad := range []string{"-rounds 0", "extra", "-match (", "-sections nap", "-sections idle,matrix", "-sections idle -cold"} {
		if _, err := parse(strings.Fields(bad)); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

// Another folder of the same file system is not another disk.
func TestTwoDisks(t *testing.T) {
	a, b := t.TempDir(), t.TempDir()
	if (options{dir: a, journalDir: b}).twoDisks() || (options{dir: a}).twoDisks() {
		t.Error("one file system is taken for two disks")
	}
	if !(options{dir: a, journalDir: "/proc"}).twoDisks() {
		t.Error("two file systems are taken for one disk")
	}
}
