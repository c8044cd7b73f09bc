package rescue

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/server/hardware"
)

// Main runs the rescue in the image, and then restarts the computer or turns it off. It refuses to run
// anywhere else.
func Main(run RunDaemon) error {
	s := Session{Computer: hardware.System{}, Connect: new(links).connect, RunDaemon: run, Dir: "/run/redoubt"}
	options, err := os.ReadFile(OptionsFile)
	if err != nil {
		return refuse("start the rescue system", "build an image with redoubt server rescue-image, and boot from it", "this is not a rescue image: %v", err)
	}
	log, err := os.Create("/run/redoubt.log")
	if err := errors.Join(err, json.Unmarshal(options, &s.Options), os.RemoveAll(s.Dir)); err != nil {
		return err
	}
	s.Console, s.Log = NewConsole(terminals()...), slog.New(slog.NewTextHandler(log, nil))
	if time.Now().Before(s.Built) { // With a clock that was never set, no certificate would be valid yet.
		if err := unix.Settimeofday(new(unix.NsecToTimeval(s.Built.UnixNano()))); err != nil {
			return err
		}
	}
	start, err := s.Run(context.Background())
	if err != nil {
		s.Console.printError(err)
		_, err = s.Console.ask(context.Background(), "The rescue has failed. Alt-F2 has a shell, and the log is "+log.Name()+".\nPress Enter to start again with a new token.")
		return err
	}
	ejectImage()
	time.Sleep(time.Second) // for the last lines on a serial console
	if start {
		return unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART)
	}
	return unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
}

// terminals opens the screen and the serial ports. A management controller often has the second one.
func terminals() (open []io.ReadWriter) {
	for _, name := range []string{"/dev/tty1", "/dev/ttyS0", "/dev/ttyS1"} {
		fd, err := unix.Open(name, unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		if err != nil {
			continue
		}
		t, err := unix.IoctlGetTermios(fd, unix.TCGETS)
		if err == nil {
			t.Cflag = t.Cflag&^unix.CBAUD | unix.B115200 | unix.CLOCAL
			t.Iflag, t.Cc[unix.VEOF] = t.Iflag&^unix.IXON, 0 // Ctrl-S and Ctrl-D must not stop the dialogue.
			err = unix.IoctlSetTermios(fd, unix.TCSETS, t)
		}
		if f := os.NewFile(uintptr(fd), name); err == nil {
			open = append(open, f)
		} else {
			f.Close()
		}
	}
	return open
}

// ejectImage keeps a firmware that prefers its CD drive from starting the image again, if the drive can eject.
func ejectImage() {
	const cdromEject = 0x5309
	drives, _ := filepath.Glob("/dev/sr*")
	for _, path := range drives {
		if f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0); err == nil {
			if isImage(f) {
				_ = unix.IoctlSetInt(int(f.Fd()), cdromEject, 0)
			}
			f.Close()
		}
	}
}
