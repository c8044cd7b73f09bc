package site

import (
	"errors"
	"os/exec"

	"github.com/redoubt-dr/redoubt"
)

// CheckE2fsprogs returns an error that says how to install e2fsprogs, unless its programs are there.
func CheckE2fsprogs() error {
	for _, name := range []string{"mke2fs", "e2fsck", "debugfs"} {
		if _, err := exec.LookPath(tool(name)); err != nil {
			return &redoubt.Error{Op: "run the demo", Err: errors.New("the package e2fsprogs is not installed"),
				Hint: `install it with "sudo apt install e2fsprogs" or "sudo dnf install e2fsprogs"`}
		}
	}
	return nil
}
