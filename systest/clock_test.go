package systest

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// clock is the time of day of programs that were built for it: the host's, plus the seconds in a
// file. Their timers run as ever.
type clock struct {
	binDir string
	file   *os.File
	ahead  time.Duration
}

// clockSource is added to package time.
const clockSource = `package time

import (
	"syscall"
	"unsafe"
)

var secondsAhead = func() *int64 {
	path, _ := syscall.Getenv("REDOUBT_TEST_CLOCK")
	fd, _ := syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	b, err := syscall.Mmap(fd, 0, 8, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		panic(err)
	}
	return (*int64)(unsafe.Pointer(&b[0]))
}()
`

// newClock builds the programs, and the standard library with them: minutes, the first time.
func newClock(t *testing.T) (*clock, error) {
	dir := t.TempDir()
	out, err := exec.Command("go", "list", "-f", "{{.Dir}}", "time").Output()
	if err != nil {
		return nil, err
	}
	std := strings.TrimSpace(string(out))
	src, err := os.ReadFile(filepath.Join(std, "time.go"))
	if err != nil {
		return nil, err
	}
	const reads = "sec, nsec, mono := runtimeNow()"
	replace := map[string]string{}
	for name, text := range map[string]string{"time.go": strings.Replace(string(src), reads, reads+"; sec += *secondsAhead", 1), "ahead.go": clockSource} {
		replace[filepath.Join(std, name)] = filepath.Join(dir, name)
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			return nil, err
		}
	}
	overlay := filepath.Join(dir, "overlay.json")
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err = errors.Join(err, os.WriteFile(overlay, list, 0o600)); err != nil {
		return nil, err
	}
	if err := buildPrograms(dir, nil, "-overlay", overlay); err != nil {
		return nil, err
	}
	c := &clock{binDir: dir}
	if c.file, err = os.Create(filepath.Join(dir, "ahead")); err != nil {
		return nil, err
	}
	t.Cleanup(func() { c.file.Close() })
	t.Setenv("REDOUBT_TEST_CLOCK", c.file.Name())
	return c, c.advance(0)
}

func (c *clock) advance(d time.Duration) error {
	c.ahead += d
	_, err := c.file.WriteAt(binary.NativeEndian.AppendUint64(nil, uint64(c.ahead/time.Second)), 0)
	return err
}

func (c *clock) now() time.Time { return time.Now().Add(c.ahead) }
