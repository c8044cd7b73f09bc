package track

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
)

const selfTestSize = 1 << 20

// selfTest writes to a loop device in memory, and checks what the programs have recorded.
func selfTest(queues *ebpf.Map) error {
	loop, err := memoryLoop()
	if err != nil {
		return &redoubt.Error{Op: "create a loop device to test the tracking of writes", Err: err, Hint: `run "modprobe loop"`}
	}
	defer loop.Close()
	if err := checkWrite(queues, loop); err != nil {
		return &redoubt.Error{Op: "test the tracking of writes", Err: err, Hint: kernelHint}
	}
	return nil
}

func checkWrite(queues *ebpf.Map, loop *os.File) error {
	d, err := createDisk(selfTestSize)
	if err != nil {
		return err
	}
	defer d.Close()
	sequence := sequenceOf(filepath.Base(loop.Name()))
	if err := queues.Put(sequence, d.array); err != nil {
		return err
	}
	// The write crosses a word of the bitmaps, and has whole pages even if they are 64 KiB.
	want := redoubt.Extent{Off: 48 * server.BlockSize, Len: 32 * server.BlockSize}
	_, err = loop.WriteAt(make([]byte, want.Len), int64(want.Off))
	if err := errors.Join(err, loop.Sync(), queues.Delete(sequence)); err != nil {
		return err
	}
	var completed, started []redoubt.Extent
	for round := range uint64(2) {
		d.collect(round, func(e redoubt.Extent) { completed = append(completed, e) })
	}
	d.disturbed(0, nil, 0, selfTestSize/server.BlockSize-1, func(e redoubt.Extent) { started = append(started, e) })
	if !slices.Equal(completed, []redoubt.Extent{want}) || !slices.Equal(started, completed) {
		return fmt.Errorf("a write to %v was recorded as issued to %v and completed at %v", want, started, completed)
	}
	d.copyTable(0, sinceBoot())
	if inFlight := d.inFlight.Load(); inFlight == nil || len(*inFlight) > 0 {
		return errors.New("a completed write is still recorded as in flight")
	}
	return nil
}

// memoryLoop returns a loop device that the kernel detaches when it is closed.
func memoryLoop() (*os.File, error) {
	memory, err := unix.MemfdCreate("redoubt-self-test", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	defer unix.Close(memory)
	if err := unix.Ftruncate(memory, selfTestSize); err != nil {
		return nil, err
	}
	control, err := os.Open("/dev/loop-control")
	if err != nil {
		return nil, err
	}
	defer control.Close()
	for attempt := 0; ; attempt++ {
		n, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, err
		}
		loop, err := os.OpenFile(fmt.Sprint("/dev/loop", n), os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}
		err = unix.IoctlLoopConfigure(int(loop.Fd()), &unix.LoopConfig{Fd: uint32(memory), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}})
		if err == nil {
			return loop, nil
		}
		loop.Close()
		if !errors.Is(err, unix.EBUSY) || attempt == 20 { // Another process may take the device first.
			return nil, err
		}
	}
}
