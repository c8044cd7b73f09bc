package detect

import (
	"bytes"
	"compress/flate"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

type memoryDisk struct {
	data []byte
	read int
}

func (m *memoryDisk) ReadThrough(_ redoubt.DiskID, p []byte, off uint64) error {
	m.read += copy(p, m.data[off:][:len(p)])
	return nil
}

func randomBytes(seed byte, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

func text(n int) []byte {
	var b []byte
	for rng := rand.New(rand.NewPCG(1, 1)); len(b) < min(n, 1<<20); {
		b = fmt.Appendf(b, "invoice %d of customer %d is due\n", rng.IntN(1e6), rng.IntN(1e3))
	}
	return bytes.Repeat(b, n/len(b)+1)[:n]
}

// asFiles cuts b into files of 5,000 bytes in two blocks each, which begin with header.
func asFiles(b []byte, header string) []byte {
	b = slices.Clone(b)
	for file := range slices.Chunk(b, 2*blockSize) {
		copy(file, header)
		clear(file[5000:])
	}
	return b
}

func look(t *testing.T, old, now []byte, runs ...run) (e estimate, read int) {
	t.Helper()
	before, after := &memoryDisk{data: old}, &memoryDisk{data: now}
	w := &window{old: before, now: after, runs: mergeRuns(runs), rand: rand.New(rand.NewPCG(2, uint64(len(runs))))}
	e, err := w.examine(maxSamples, false)
	if err != nil {
		t.Fatal(err)
	}
	return e, before.read + after.read
}

func span(off, n int) run { return run{Extent: redoubt.Extent{Off: uint64(off), Len: uint64(n)}} }

func TestWhatCountsAsEncryption(t *testing.T) {
	const size = 40 << 20
	plain, cipher, empty := text(size), randomBytes(1, size), make([]byte, size)
	striped := slices.Clone(plain)
	for i := 0; i < size; i += 32 {
		copy(striped[i:i+16], cipher[i:])
	}
	var deflated bytes.Buffer
	z, _ := flate.NewWriter(&deflated, flate.BestSpeed)
	if _, err := z.Write(plain[:1<<20]); err != nil || z.Close() != nil {
		t.Fatal("cannot compress")
	}
	for _, c := range []struct {
		name     string
		old, now []byte
		alarm    bool
	}{
		{"a large file in place", plain, cipher, true},
		{"every other 16 bytes", plain, striped, true},
		{"small files in place", asFiles(plain, ""), asFiles(cipher, ""), true},
		{"small files in new space", empty, asFiles(cipher, ""), true},
		{"an archive over deleted files", plain, slices.Concat([]byte("\xfd7zXZ"), cipher[5:]), false},
		{"deflate data without its header", plain, bytes.Repeat(deflated.Bytes(), size/deflated.Len()+1)[:size], false},
		{"small compressed files", asFiles(plain, ""), asFiles(cipher, "\x1f\x8b\x08\x00"), false},
		{"an encrypted volume fills", empty, cipher, false},
		{"an encrypted volume changes", randomBytes(2, size), cipher, false},
		{"encrypted files are sent again", asFiles(cipher, ""), asFiles(cipher, ""), false},
		{"text", empty, plain, false},
	} {
		e, read := look(t, c.old, c.now, span(0, size))
		if e.Exceeds(minLimit) != c.alarm || !c.alarm && e.Exceeds(minLimit.Scale(0.1)) {
			t.Errorf("%s: evidence %+v, want alarm %v", c.name, e.Evidence, c.alarm)
		}
		if most := maxSamples * (closerLook + 2) * (2*pieceSize + blockSize); read > most {
			t.Errorf("%s: read %d bytes, want at most %d", c.name, read, most)
		}
	}
}

func TestAnArchiveContinuesInLaterWindows(t *testing.T) {
	const part = 20 << 20
	old, now := text(4*part), randomBytes(1, 4*part)
	copy(now, "\x28\xb5\x2f\xfd")
	var p progress
	at := time.Unix(1e9, 0)
	for i, pause := range []time.Duration{0, archivePause - time.Second, archivePause - time.Second, archivePause} {
		e, _ := look(t, old, now, span(i*part, part))
		at = at.Add(pause)
		if p.add(e, at); p.Level.Exceeds(minLimit) != (i == 3) {
			t.Errorf("window %d: level %+v", i, p.Level)
		}
	}
}

// The system tests overwrite random data with structured data and back, as swap space does.
func TestChurnIsNoEvidence(t *testing.T) {
	for _, c := range []struct{ size, writes, windows int }{{24 << 20, 50, 100}, {24 << 20, 1500, 10}, {128 << 20, 5000, 2}} {
		load := oracle.NewWorkload(1, []redoubt.Disk{{Size: uint64(c.size)}}, oracle.DefaultMix())
		old, now := make([]byte, c.size), make([]byte, c.size)
		var p progress
		for range c.windows {
			var runs []run
			for range c.writes {
				op := load.Next()
				if target := now[op.Extent.Off:op.Extent.End()]; op.Kind == redoubt.KindWrite {
					copy(target, op.Data)
					runs = append(runs, run{Extent: op.Extent})
				} else {
					clear(target)
				}
			}
			e, _ := look(t, old, now, runs...)
			if p.add(e, time.Unix(1e9, 0)); p.Level.Exceeds(minLimit.Scale(0.25)) {
				t.Fatalf("%+v: level %+v", c, p.Level)
			}
			copy(old, now)
		}
	}
}
