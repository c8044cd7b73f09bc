package clientcache

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// holdScript freezes the file system of descriptor 3 until its input ends, as it also does when the
// daemon dies. The descriptor makes "umount" fail meanwhile, and still works after "umount --lazy".
// Without it, an unmounted file system could never be thawed.
const holdScript = `PATH=$PATH:/usr/sbin:/sbin; trap '' HUP INT PIPE TERM
fsfreeze --freeze /proc/self/fd/3 || exit
echo frozen; read -r _
fsfreeze --unfreeze /proc/self/fd/3`

// thawWait is how long a thaw is waited for. It continues in the background after that.
const thawWait = 10 * time.Second

// freeze freezes the file system of dir. It first notes the mount point, because systemd kills the
// script together with the daemon. The note need not be durable, since a reboot ends the freeze.
func (f *Flusher) freeze(ctx context.Context, dir *os.File) (thaw func(), _ error) {
	note := filepath.Join(f.dir, "frozen-"+rand.Text())
	if err := errors.Join(f.open.Err(), os.WriteFile(note, []byte(dir.Name()), 0o600)); err != nil {
		return nil, err
	}
	var complaint bytes.Buffer
	cmd := exec.Command("sh", "-c", holdScript)
	cmd.ExtraFiles, cmd.Stderr, cmd.SysProcAttr = []*os.File{dir}, &complaint, &syscall.SysProcAttr{Setpgid: true}
	in, inErr := cmd.StdinPipe()
	out, err := cmd.StdoutPipe()
	if err = errors.Join(inErr, err); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, errors.Join(err, os.Remove(note))
	}
	frozen, ended, mount := make(chan struct{}), make(chan struct{}), dir.Name()
	go func() {
		defer close(ended)
		_, noLine := bufio.NewReader(out).ReadString('\n')
		if noLine == nil {
			close(frozen)
		}
		if err := cmd.Wait(); err != nil && noLine == nil {
			f.log.Error("cannot thaw a file system", "mount", mount, "err", err, "output", complaint.String(), "hint", "run fsfreeze --unfreeze "+mount)
			return
		}
		_ = os.Remove(note) // At worst, the next start thaws a file system that is not frozen.
	}()

	held, release := context.WithTimeout(f.open, holdLimit)
	thawed := make(chan struct{})
	f.frozen.Go(func() {
		defer close(thawed)
		<-held.Done()
		_ = in.Close()
		select {
		case <-ended:
		case <-time.After(thawWait):
		}
	})
	select {
	case <-frozen:
		return func() { release(); <-thawed }, nil
	case <-ended:
		err = errors.New(strings.TrimSpace(complaint.String()))
	case <-ctx.Done():
		err = ctx.Err()
	case <-time.After(stepLimit):
		err = errors.New("it did not respond within " + stepLimit.String())
	}
	release()
	return nil, err
}

// thawLeftovers thaws in the background what an earlier process has left frozen. That writes to
// disks which this process may not serve yet.
func (f *Flusher) thawLeftovers() {
	notes, _ := filepath.Glob(filepath.Join(f.dir, "frozen-*")) // the pattern is valid
	for _, note := range notes {
		go func() {
			mount, _ := os.ReadFile(note)
			// This fails if the script was able to thaw the file system itself.
			if exec.Command("sh", "-c", `PATH=$PATH:/usr/sbin:/sbin exec fsfreeze --unfreeze "$0"`, string(mount)).Run() == nil {
				f.log.Warn("thawed a file system that was frozen when redoubtd stopped", "mount", string(mount))
			}
			_ = os.Remove(note)
		}()
	}
}
