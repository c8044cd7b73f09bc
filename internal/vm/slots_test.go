package vm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// image is a definition disk that tells of each write.
type image struct {
	*os.File
	wrote func(n int)
}

func newImage(t *testing.T) *image {
	f, err := os.Create(filepath.Join(t.TempDir(), "image"))
	must(t, err)
	t.Cleanup(func() { f.Close() })
	must(t, f.Truncate(DefinitionSize))
	return &image{f, func(int) {}}
}

func (im *image) WriteAt(p []byte, off int64) (int, error) {
	defer im.wrote(len(p))
	return im.File.WriteAt(p, off)
}

func (im *image) definition(t *testing.T) *Definition {
	t.Helper()
	d, err := Read(im)
	if errors.Is(err, ErrNoDefinition) != Blank(im) || err != nil && !Blank(im) {
		t.Fatalf("%v; blank: %t", err, Blank(im))
	}
	return d
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func sample(kernel int, variable byte) *Definition {
	return &Definition{Name: "büro 1", XML: "<domain/>", Disks: []Disk{{"root", "vda"}}, Kernel: bytes.Repeat([]byte{7}, kernel),
		State: State{NVRAM: append(bytes.Repeat([]byte{255}, 9000), variable), TPM: map[string][]byte{tpm2File: {1}}}}
}

func TestEachWriteLeavesAWholeDefinition(t *testing.T) {
	im := newImage(t)
	var before *Definition
	for i, next := range []*Definition{sample(maxWrite+1, 1), sample(block, 2), sample(2*maxWrite, 3), nil, sample(1, 4), sample(1, 5)} {
		im.wrote = func(int) {
			if d := im.definition(t); !reflect.DeepEqual(d, before) && !reflect.DeepEqual(d, next) {
				t.Fatalf("on the way to definition %d there is a third one", i)
			}
		}
		must(t, Write(im, next))
		if before = next; !reflect.DeepEqual(im.definition(t), next) {
			t.Fatalf("definition %d reads back as another", i)
		}
	}
}

func TestOnlyChangedBlocksAreWritten(t *testing.T) {
	im := newImage(t)
	must(t, Write(im, sample(maxWrite, 1)))
	must(t, Write(im, sample(maxWrite, 2)))
	for _, want := range []int{2 * block, 0} {
		got := 0
		im.wrote = func(n int) { got += n }
		if must(t, Write(im, sample(maxWrite, 3))); got != want {
			t.Errorf("%d bytes were written, want %d", got, want)
		}
	}
}

// The first release rejects unknown names in the index's files, and ignores other fields.
func TestMediaAreInvisibleToOlderVersions(t *testing.T) {
	im, want := newImage(t), withMedia()
	must(t, Write(im, want))
	if !reflect.DeepEqual(im.definition(t), want) {
		t.Error("it reads back as another")
	}
	h, body, err := encode(want)
	must(t, err)
	unknown := strings.NewReplacer(`"media"`, `"x"`, `"observed"`, `"y"`).Replace(string(body[h.Files:]))
	if old, err := decode(body[:h.Files], []byte(unknown)); err != nil || !reflect.DeepEqual(old, sample(1, 1)) {
		t.Errorf("without the new fields: %v", err)
	}
	if _, err := decode(body[:h.Files-block], body[h.Files:]); !errors.Is(err, redoubt.ErrCorrupt) {
		t.Errorf("a medium that is cut off: %v", err)
	}
}

func withMedia() *Definition {
	d := sample(1, 1)
	d.Media = []Medium{{Target: "sda", Size: 2, Data: []byte{1, 2}}, {Target: "sdb", Problem: "large"}, {Target: "fda", Size: 1, Data: []byte{3}}}
	d.Observed = &Observed{Agent: true}
	return d
}

func TestDamageIsReportedAndReplaced(t *testing.T) {
	for _, at := range []int64{0, slotSize + 11, slotSize + 19, slotSize + 20, slotSize + block, slotSize + 6*block + 3} {
		im := newImage(t)
		must(t, Write(im, sample(1, 1)))
		must(t, Write(im, sample(1, 2)))
		_, err := im.WriteAt([]byte{0xAA}, at)
		must(t, err)
		if _, err := Read(im); !errors.Is(err, redoubt.ErrCorrupt) {
			t.Errorf("damage at %d: %v", at, err)
		}
		if must(t, Write(im, sample(1, 2))); !reflect.DeepEqual(im.definition(t), sample(1, 2)) {
			t.Errorf("damage at %d stays", at)
		}
	}
}

func TestOnlyAProxmoxVMNeedsVersionTwo(t *testing.T) {
	for kind, want := range map[Kind]uint32{Libvirt: 1, Proxmox: 2} {
		if h, _, err := encode(&Definition{Kind: kind}); err != nil || h.Version != want {
			t.Errorf("kind %q: got version %d, %v; want %d", kind, h.Version, err, want)
		}
	}
}

func TestANewerVersionIsLeftAlone(t *testing.T) {
	im := newImage(t)
	b, err := binary.Append(nil, binary.BigEndian, header{Magic: [8]byte([]byte(magic)), Version: version + 1, Serial: 1})
	must(t, err)
	_, err = im.WriteAt(binary.BigEndian.AppendUint32(b, redoubt.Checksum(b)), 0)
	must(t, err)
	if _, err := Read(im); !errors.Is(err, redoubt.ErrVersion) || !errors.Is(Write(im, sample(1, 1)), redoubt.ErrVersion) {
		t.Error(err)
	}
}

func FuzzDefinition(f *testing.F) {
	h, body, err := encode(withMedia())
	must(f, err)
	f.Add(body[:h.Files], body[h.Files:])
	f.Add(body[:block], []byte(`{"files":[{"name":"../etc/passwd","size":1}]}`))
	f.Add(body[:10], []byte(`{"files":[{"name":"nvram","size":10}]}`))
	f.Fuzz(func(t *testing.T, files, text []byte) {
		_, _ = readHeader(bytes.NewReader(files), 0)
		d, err := decode(files, text)
		if err != nil {
			return
		}
		h, body, err := encode(d)
		must(t, err)
		if again, err := decode(body[:h.Files], body[h.Files:]); err != nil || !reflect.DeepEqual(d, again) {
			t.Fatalf("it does not survive being stored: %v", err)
		}
	})
}

func TestKinds(t *testing.T) {
	// Version 0.3.0 stores exactly this index, and so can read it.
	const stored = `{"name":"web","xml":"x","disks":[{"name":"root","target":"vda"}],"files":null}`
	d, err := decode(nil, []byte(stored))
	if err != nil || d.Kind != Libvirt {
		t.Fatal(d, err)
	}
	if _, body, err := encode(d); err != nil || string(body) != stored {
		t.Errorf("a libvirt definition is stored as %s, %v", body, err)
	}

	im := newImage(t)
	must(t, Write(im, &Definition{Kind: "server"}))
	if _, err := Read(im); !errors.Is(err, redoubt.ErrVersion) || !strings.Contains(err.Error(), `kind "server"`) {
		t.Errorf("an unknown kind: %v", err)
	}
	if _, err := decode(nil, []byte(`{"disks":7,"kind":"server","files":[{"name":"new"}]}`)); !errors.Is(err, redoubt.ErrVersion) {
		t.Errorf("an unknown kind with its own fields: %v", err)
	}
}
