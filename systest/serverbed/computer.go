package serverbed

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/systest/virt"
)

// CPU is the processor model for the server and its copies. It has no newer vector instructions, which are
// slow to emulate, and no CMPXCHG16B, after which Linux 6.12 sometimes crashes in QEMU 7.2.
const CPU = "Opteron_G1"

// Computer is hardware with a pvscsi controller, a vmxnet3 card on Bridge and a serial console.
//
// Debian's UEFI firmware has no driver for pvscsi. It therefore also gets the disk on a SATA
// controller, for which the server has no driver.
type Computer struct {
	Dir  string
	Disk string // a raw image
	Data string // a second one, or empty
	UEFI bool
	CPUs int
	// Restarts lets a system that has booted from a CD restart. Otherwise that powers the computer off.
	Restarts bool
	Args     []string // further arguments of QEMU

	host     *virt.Host
	number   int
	qemu     *exec.Cmd
	keyboard io.Writer
	off      chan struct{}
	read     atomic.Int64
}

// NewComputer returns a computer with an empty disk and fresh UEFI variables. Its number, from 1
// to 9, decides its DMI UUID, its MAC address and its disk's serial number. It ends with the host.
func NewComputer(h *virt.Host, number int, uefi bool) *Computer {
	dir := filepath.Join(h.Dir, fmt.Sprint("computer", number))
	c := &Computer{Dir: dir, Disk: filepath.Join(dir, "disk"), UEFI: uefi, CPUs: 1, host: h, number: number}
	h.Run("sh", "-ec", `mkdir $0; cd $0; truncate -s $1 disk; cp /usr/share/OVMF/OVMF_VARS_4M.fd vars; mkfifo monitor.in; touch monitor.out
		ip tuntap add $2 mode tap; ip link set $2 master $3 up`, dir, fmt.Sprint(DiskSize), c.tap(), Bridge)
	return c
}

func (c *Computer) tap() string { return fmt.Sprint("tap", c.number) }

// Install gives the computer the server's disk and boot entry. kernel is "6.1" or "6.12".
// It returns a folder with that kernel and all its modules, for a rescue image.
func (c *Computer) Install(ctx context.Context, kernel string) (kernelRoot string, err error) {
	dir, err := image(ctx, kernel)
	if err == nil {
		c.host.Run("cp", dir+"/disk", dir+"/vars", c.Dir)
	}
	return dir + "/kernel", err
}

// Start powers the computer on. It boots from the CD image iso, or from its disk if that is empty.
func (c *Computer) Start(iso string) error {
	args := fmt.Sprintf(`qemu-system-x86_64 -accel tcg -M q35 -cpu %[6]s -smp %[5]d -m 1536 -nodefaults -display none -serial stdio
		-monitor pipe:%[1]s/monitor -uuid 564d5e7f-e701-4a6b-9c3d-7b1f20c4e8a%[2]d
		-netdev tap,id=n,ifname=%[3]s,script=no,downscript=no -device vmxnet3,netdev=n,addr=3,mac=00:50:56:00:00:0%[2]d,romfile=
		-drive if=none,id=d,format=raw,cache=unsafe,file.locking=off,file=%[4]s
		-device pvscsi,addr=4 -device scsi-hd,drive=d,serial=SYSTEM%[2]d`, c.Dir, c.number, c.tap(), c.Disk, c.CPUs, CPU)
	if c.Data != "" {
		args += " -drive if=none,id=data,format=raw,cache=unsafe,file=" + c.Data + " -device scsi-hd,drive=data,serial=DATA"
	}
	if c.UEFI {
		args += " -drive if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.fd -drive if=pflash,format=raw,file=" + c.Dir + "/vars"
	}
	if iso != "" {
		args += " -drive if=none,id=cd,format=raw,readonly=on,file=" + iso + " -device ide-cd,drive=cd,bootindex=0"
		if !c.Restarts {
			args += " -no-reboot"
		}
	} else if c.UEFI {
		args += " -drive if=ide,format=raw,file.locking=off,file=" + c.Disk
	}
	console, err := os.Create(filepath.Join(c.Dir, "console"))
	if err != nil {
		return err
	}
	defer console.Close()
	qemu, off := c.host.Command(context.Background(), append(strings.Fields(args), c.Args...)...), make(chan struct{})
	qemu.Stdout, qemu.Stderr = console, console
	if c.keyboard, err = qemu.StdinPipe(); err != nil {
		return err
	}
	if err := qemu.Start(); err != nil {
		return err
	}
	c.qemu, c.off = qemu, off
	go func() {
		defer close(off)
		for unix.Waitid(unix.P_PID, qemu.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil) == unix.EINTR {
		}
		c.BytesRead()   // while /proc still has the process
		_ = qemu.Wait() // its messages are on the console
	}()
	return nil
}

// On reports whether the computer is running.
func (c *Computer) On() bool {
	select {
	case <-c.off:
		return false
	default:
		return c.qemu != nil
	}
}

// Kill cuts the power.
func (c *Computer) Kill() {
	if c.On() {
		_ = c.qemu.Process.Kill() // it may just have ended
		<-c.off
	}
}

// Console returns the output of the serial console since Start, which includes the system's log.
func (c *Computer) Console() string {
	text, _ := os.ReadFile(filepath.Join(c.Dir, "console"))
	return string(text)
}

// Type enters a line at the serial console.
func (c *Computer) Type(line string) error {
	_, err := fmt.Fprintln(c.keyboard, line)
	return err
}

// monitor sends a command to QEMU's monitor, and does not wait for it.
func (c *Computer) monitor(command string) error {
	if !c.On() {
		return errors.New("the computer is off")
	}
	return os.WriteFile(filepath.Join(c.Dir, "monitor.in"), []byte(command+"\n"), 0)
}

// LimitReads slows the reads of Disk down to so many bytes per second. 0 ends the limit.
func (c *Computer) LimitReads(rate int) error {
	return c.monitor(fmt.Sprintf("block_set_io_throttle d 0 %d 0 0 0 0", rate))
}

// Plug adds a disk until the computer is powered off.
func (c *Computer) Plug(serial string, content []byte) error {
	path := filepath.Join(c.Dir, serial)
	return errors.Join(os.WriteFile(path, content, 0o644),
		c.monitor(fmt.Sprintf("drive_add 0 if=none,format=raw,id=%[1]s,file=%s\ndevice_add scsi-hd,drive=%[1]s,serial=%[1]s", serial, path)))
}

// BytesRead returns how much QEMU has read since Start, mainly from the disks. The computer may be off.
func (c *Computer) BytesRead() (n int64) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", c.qemu.Process.Pid))
	if _, err := fmt.Sscanf(string(text), "rchar: %d", &n); err == nil && c.On() {
		c.read.Store(n)
	}
	return c.read.Load()
}

// Traffic returns the bytes that the computer has sent and received, with all headers.
func (c *Computer) Traffic() (sent, received int64) {
	counters := "/sys/class/net/" + c.tap() + "/statistics/"
	_, _ = fmt.Sscan(c.host.Run("cat", counters+"rx_bytes", counters+"tx_bytes"), &sent, &received) // the kernel prints numbers
	return sent, received
}
