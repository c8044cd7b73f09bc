package serverkernel

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Numbered records overwrite a ring in several files, because appends would hide a copy that mixes
// several instants. Two records share each block.
const (
	recordFiles = 4
	recordSize  = block / 2
	ring        = 32
)

func record(n uint64) []byte {
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, n), recordSize/8)
}

func placeOf(n uint64) (file string, off uint64) {
	return fmt.Sprint("/records", n%recordFiles), n%(ring/2)/recordFiles*block + n%ring/(ring/2)*recordSize
}

// workload writes to the file system at /mnt. It counts the records that it has begun and finished.
type workload struct{ begun, finished atomic.Uint64 }

func newWorkload() *workload {
	w := new(workload)
	for range ring {
		w.writeRecord()
	}
	unix.Sync()
	return w
}

func (w *workload) writeRecord() {
	n := w.begun.Add(1) - 1
	name, off := placeOf(n)
	f := must(os.OpenFile("/mnt"+name, os.O_WRONLY|os.O_CREATE, 0o600))
	must(f.WriteAt(record(n), int64(off)))
	check(errors.Join(f.Sync(), f.Close()))
	w.finished.Add(1)
}

// start writes records, and at the same time makes direct writes and replaces files.
func (w *workload) start() (stop func()) {
	stopRecords := repeat(func() {
		w.writeRecord()
		time.Sleep(3 * time.Millisecond)
	})
	table := must(os.OpenFile("/mnt/table", os.O_WRONLY|os.O_CREATE|unix.O_DIRECT, 0o600))
	stopOthers := repeat(func() {
		must(table.WriteAt(noise(2*block), rand.Int64N(256)*block))
		check(errors.Join(os.WriteFile("/mnt/new", noise(3*block), 0o600), os.Rename("/mnt/new", fmt.Sprint("/mnt/file", rand.N(20)))))
		time.Sleep(20 * time.Millisecond)
	})
	return func() {
		stopRecords()
		stopOthers()
		check(table.Close())
	}
}

// advance waits for n further records.
func (w *workload) advance(n uint64) {
	n += w.finished.Load()
	await(func() bool { return w.finished.Load() >= n })
}

// judgeRecords checks that dir has what writing between least and most records leaves.
func judgeRecords(dir string, least, most uint64) error {
	oldest, count := ^uint64(0), uint64(0)
	for slot := range uint64(ring) {
		name, off := placeOf(slot)
		data := must(os.ReadFile(dir + name))[off:][:recordSize]
		n := binary.BigEndian.Uint64(data)
		if n%ring != slot || !bytes.Equal(data, record(n)) {
			return fmt.Errorf("slot %d is damaged", slot)
		}
		oldest, count = min(oldest, n), max(count, n+1)
	}
	if oldest+ring != count {
		return fmt.Errorf("record %d is there, but %d is not", count-1, oldest+ring)
	}
	if count < least || count > most {
		return fmt.Errorf("there are %d, want %d to %d", count, least, most)
	}
	return nil
}
