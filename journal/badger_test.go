package journal

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Badger ends the whole program over some damage: only once, since the index is then made anew.
func TestIndexThatCannotBeOpenedIsMadeAnew(t *testing.T) {
	quiet := slog.New(slog.DiscardHandler)
	if dir := os.Getenv("REDOUBT_TEST_INDEX"); dir != "" {
		x, err := openBadger(dir, quiet)
		if err == nil {
			err = x.close()
		}
		if err != nil {
			t.Fatal(err)
		}
		return
	}
	dir := filepath.Join(t.TempDir(), "index")
	x, err := openBadger(dir, quiet)
	if err != nil {
		t.Fatal(err)
	}
	if err := x.save(&checkpoint{ID: "a"}); err != nil {
		t.Fatal(err)
	}
	if err := x.close(); err != nil {
		t.Fatal(err)
	}
	tables, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	if err != nil || len(tables) == 0 {
		t.Fatalf("tables %v, %v", tables, err)
	}
	b, err := os.ReadFile(tables[0])
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(tables[0], make([]byte, len(b)), 0o600); err != nil {
		t.Fatal(err)
	}
	var out []byte
	for range 2 {
		c := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$")
		c.Env = append(os.Environ(), "REDOUBT_TEST_INDEX="+dir)
		out, err = c.CombinedOutput()
	}
	if err != nil {
		t.Errorf("the second start ends, too: %v\n%.400s", err, out)
	}
}

// On some file systems Badger never ends a close without room, on others the program ends.
func TestIndexClosesWithoutRoom(t *testing.T) {
	dir := os.Getenv("REDOUBT_TEST_INDEX")
	if dir == "" {
		dir = t.TempDir()
		if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=128m"); err != nil {
			t.Skipf("this host mounts no tmpfs: %v", err)
		}
		defer func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c := exec.CommandContext(ctx, os.Args[0], "-test.run", "^"+t.Name()+"$")
		c.Env = append(os.Environ(), "REDOUBT_TEST_INDEX="+dir)
		if out, err := c.CombinedOutput(); err != nil {
			t.Errorf("%v\n%.400s", err, out)
		}
		return
	}
	x, err := openBadger(filepath.Join(dir, "index"), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := x.save(&checkpoint{ID: "a"}); err != nil {
		t.Fatal(err)
	}
	_ = os.WriteFile(filepath.Join(dir, "ballast"), make([]byte, 128<<20), 0o600) // until it is full
	if err := x.close(); !errors.Is(err, errNoReserve) {
		t.Fatal(err)
	}
}
