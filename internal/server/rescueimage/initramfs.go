package rescueimage

import (
	"context"
	"debug/elf"
	_ "embed"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/redoubt-dr/redoubt/internal/base/cpio"
	"github.com/redoubt-dr/redoubt/internal/server/rescue"
)

var (
	//go:embed init.sh
	initScript []byte
	//go:embed dhcp.sh
	dhcpScript []byte
)

// writeInitramfs takes only programs, libraries and drivers from the system, and no configuration or key.
func writeInitramfs(ctx context.Context, file string, k kernel, s Spec, r *Result) error {
	options, err := json.Marshal(s.Options)
	if err != nil {
		return err
	}
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	defer f.Close()
	var w io.WriteCloser = gzip.NewWriter(f)
	if k.readsZstd() {
		if w, err = zstd.NewWriter(f); err != nil {
			return err
		}
	}
	a := cpio.NewWriter(w)
	a.File("init", initScript)
	a.File("etc/dhcp.sh", dhcpScript)
	a.File(rescue.OptionsFile, options)
	err = errors.Join(addProgram(ctx, a, "bin/busybox", tool("busybox")), addProgram(ctx, a, "sbin/modprobe", tool("modprobe"), moduleDecompressors...),
		addProgram(ctx, a, "sbin/redoubtd", s.Daemon), k.addDrivers(ctx, a, r))
	return errors.Join(err, a.Close(), w.Close(), f.Close())
}

// moduleDecompressors are the libraries that kmod 34 loads only when it needs them, so ldd does not list them.
var moduleDecompressors = []string{"liblzma.so.5", "libzstd.so.1", "libz.so.1"}

// addProgram adds a program of this computer with its shared libraries, and those optional ones that are installed.
func addProgram(ctx context.Context, a *cpio.Writer, name, from string, optional ...string) error {
	f, err := elf.Open(from)
	if err != nil {
		return err
	}
	defer f.Close()
	if a.Copy(name, from); f.Section(".interp") == nil {
		return nil
	}
	libraries, err := run(ctx, "ldd", from)
	for _, word := range strings.Fields(libraries) {
		if !path.IsAbs(word) {
			continue
		}
		a.Copy(word, word)
		for _, name := range optional {
			if library := firstFile(path.Dir(word), name); library != "" {
				a.Copy(library, library)
			}
		}
	}
	return err
}
