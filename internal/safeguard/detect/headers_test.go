package detect

import (
	"slices"
	"testing"
	"time"
)

const jpegHeader = "\xff\xd8\xff\xe0\x00\x10JFIF\x00"

// layOut cuts b into files that begin with header, and nearly fill size bytes each.
func layOut(b []byte, size int, header string) []byte {
	b = slices.Clone(b)
	for file := range slices.Chunk(b, size) {
		copy(file, header)
		clear(file[len(file)-1000:])
	}
	return b
}

func TestLostHeaders(t *testing.T) {
	const files, size = 48, 96 << 10
	content, cipher := randomBytes(1, files*size), randomBytes(2, files*size)
	for i := 0; i < len(content); i += 100 { // Compressed data is not quite uniform.
		content[i] = 0xff
	}
	photos, encrypted := layOut(content, size, jpegHeader), layOut(cipher, size, "")
	striped := slices.Clone(photos)
	for i := 0; i < len(striped); i += 32 {
		copy(striped[i:i+16], encrypted[i:])
	}
	everyOther := func(n int) (runs []run) {
		for i := 0; i < files; i += 2 {
			runs = append(runs, span(i*size, n))
		}
		return runs
	}
	all := []run{span(0, files*size)}
	for _, c := range []struct {
		name     string
		old, now []byte
		runs     []run
		alarm    bool
	}{
		{"photos in place", photos, encrypted, all, true},
		{"Office files in place", layOut(content, size, "PK\x03\x04"), encrypted, everyOther(size), true},
		{"videos in place", layOut(content, size, "\x00\x00\x00\x18ftyp"), encrypted, everyOther(size - 1000), true},
		{"photos with empty metadata", layOut(content, size, jpegHeader+string(make([]byte, 60000))), encrypted, all, true},
		{"from the middle of a photo", photos, encrypted, []run{span(size/2, (files-1)*size)}, true},
		{"the first block of each", photos, encrypted, everyOther(blockSize), true},
		{"every other 16 bytes", photos, striped, all, true},
		{"the rest of an archive over deleted photos", photos, cipher, all, false},
		{"the rest of an archive between photos", photos, cipher, everyOther(size), false},
		{"photos of the same size", photos, layOut(cipher, size, jpegHeader), all, false},
		{"larger photos", photos, layOut(cipher, size+5*blockSize, jpegHeader), all, false},
		{"text", photos, layOut(text(files*size), size, ""), all, false},
	} {
		var p progress
		e, _ := look(t, c.old, c.now, c.runs...)
		if p.add(e, time.Unix(1e9, 0)); p.Level.Exceeds(minLimit) != c.alarm || !c.alarm && p.Level.Headers > 0 {
			t.Errorf("%s: level %+v, want alarm %v", c.name, p.Level, c.alarm)
		}
	}
}

func TestThreeBytesOfCiphertextAreNoArchive(t *testing.T) {
	plain, cipher := text(textSize), randomBytes(1, textSize)
	for _, chance := range []string{"BZh", "ID3", "\xff\xd8\xff"} {
		copy(cipher, chance)
		if e, _ := look(t, plain, cipher, span(0, textSize)); !e.Exceeds(minLimit) {
			t.Errorf("%q hides the attack: %+v", chance, e)
		}
	}
}
