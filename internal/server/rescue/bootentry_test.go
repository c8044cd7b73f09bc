package rescue

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

const (
	pciNode       = "\x01\x01\x06\x00\x00\x03"
	partitionPath = "\x04\x01\x06\x00GP" + "\x04\x04\x08\x00x\x00\x00\x00"
)

func loadOption(path string) []byte {
	return append([]byte{1, 0, 0, 0, byte(len(path) + 4), 0}, "d\x00\x00\x00"+path+"\x7f\xff\x04\x00data"...)
}

func TestRestoreBootEntry(t *testing.T) {
	dir := t.TempDir()
	for name, value := range map[string]string{"Boot0000": "cd", "Boot000A": "net", "BootOrder": "\x0a\x00\x00\x00"} {
		if err := writeVariable(dir, name, []byte(value)); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		if err := restoreBootEntry(dir, loadOption(pciNode+partitionPath)); err != nil {
			t.Fatal(err)
		}
		for name, want := range map[string]string{"Boot0000": "cd", "Boot0001": string(loadOption(partitionPath)), "BootOrder": "\x01\x00\x0a\x00\x00\x00", "BootNext": "\x01\x00"} {
			if got, err := os.ReadFile(filepath.Join(dir, name+efiGlobal)); string(got) != efiAttributes+want {
				t.Errorf("%s is %q, %v", name, got, err)
			}
		}
	}
	if restoreBootEntry(dir, loadOption(pciNode)) == nil {
		t.Error("an entry for a device of the old computer was restored")
	}
}

func FuzzShorten(f *testing.F) {
	option := loadOption(pciNode + partitionPath)
	for n := range option {
		f.Add(option[:n])
	}
	f.Fuzz(func(t *testing.T, option []byte) {
		if short := shorten(option); !bytes.Equal(shorten(short), short) {
			t.Errorf("%q is not in the short form", short)
		}
	})
}
