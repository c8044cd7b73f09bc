// Package bootcheck finds what would keep the copy of a server from booting at a runner, and fixes
// what can be fixed without changing how the server itself boots.
package bootcheck

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hardware"
)

// Kind classifies a Problem. Scripts read it.
type Kind string

// The values of Kind.
const (
	Initramfs    Kind = "initramfs"
	NICName      Kind = "nic_name"
	UEFILoader   Kind = "uefi_loader"
	TPM          Kind = "tpm"
	DeviceName   Kind = "device_name"
	ExcludedDisk Kind = "excluded_disk"
	FirmwareRAID Kind = "firmware_raid"
	KeyServer    Kind = "key_server"
	CloudInit    Kind = "cloud_init"
)

// Problem is one reason why the copy would not boot, or would have no network.
type Problem struct {
	Kind Kind   `json:"kind"`
	Text string `json:"text"`
	Fix  string `json:"fix"`  // what Apply does; empty if only the administrator can fix the problem
	Hint string `json:"hint"` // what the administrator can do, if Fix is empty

	Apply func(context.Context) error `json:"-"`
}

// Summary returns the text of the first problem that health reports, or "". A volume that only needs its
// passphrase is left out, because that cannot be fixed.
func Summary(problems []Problem) string {
	for _, p := range problems {
		if p.Kind != TPM && p.Kind != KeyServer {
			return p.Text
		}
	}
	return ""
}

// Server is a computer, and the part of it that is to be protected.
type Server struct {
	System hardware.System
	server.Description
	// Run runs a program of that computer, and returns its output. Only fixes use it.
	Run    func(ctx context.Context, input string, command ...string) (string, error)
	Images Images // may be nil
}

// Check changes nothing, and reads no excluded disk. It returns the problems in the order in which to fix them.
func (s Server) Check(ctx context.Context) ([]Problem, error) {
	def, err := hardware.Definition(s.Description)
	if err != nil {
		return nil, err
	}
	filters := s.lvmFilters(def)
	rejectsVolume := func(m *image) bool {
		text := func(file string) string { return m.lvm[file] }
		if m.squashed {
			text = s.System.Text
		}
		// A new initramfs helps only if the filters that it copies are right by then.
		return !slices.ContainsFunc(filters, func(p Problem) bool { return p.Apply == nil }) && s.rejectingFilters(def, text) != nil
	}
	// The initramfs comes last, because it gets copies of the other files.
	return slices.Concat(s.excludedDisks(), s.deviceNames(def), s.lvmDevices(), filters, s.firmwareArrays(),
		s.encryptedVolumes(), s.fallbackLoader(), s.nicNames(), s.nicDrivers(), s.cloudInit(), s.initramfs(ctx, rejectsVolume)), ctx.Err()
}

// Run is Server.Run for this computer. It lets the program finish after ctx has ended, because
// an initramfs must not be left half written.
func Run(ctx context.Context, input string, command ...string) (string, error) {
	if err := ctx.Err(); err != nil {
		return "", err
	}
	var stderr bytes.Buffer
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", &redoubt.Error{Op: "run", Object: strings.Join(command, " "), Err: fmt.Errorf("%w: %s", err, bytes.TrimSpace(stderr.Bytes()))}
	}
	return string(out), nil
}

// lines returns the lines of the files that match the patterns, without comments and empty lines.
func (s Server) lines(patterns ...string) (lines []string) {
	for _, name := range s.System.Glob(patterns...) {
		for line := range strings.Lines(s.System.Text(name)) {
			if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

// edit durably replaces the text of a configuration file, which need not exist. It keeps the file's mode.
func (s Server) edit(name string, change func(string) string) error {
	path, mode := s.System.Path(name), fs.FileMode(0o644)
	var text []byte
	st, err := os.Stat(path)
	if os.IsNotExist(err) {
		err = os.MkdirAll(filepath.Dir(path), 0o755)
	} else if err == nil {
		mode = st.Mode()
		if path, err = filepath.EvalSymlinks(path); err == nil {
			text, err = os.ReadFile(path)
		}
	}
	if err != nil {
		return err
	}
	if err := vfs.WriteAtomic(vfs.OS, path, []byte(change(string(text)))); err != nil {
		return err
	}
	return os.Chmod(path, mode)
}

func (s Server) write(name, text string) error {
	return s.edit(name, func(string) string { return text })
}

const comment = "# Added by redoubt server protect, for the copy of this server at the secondary site.\n"
