package rescue

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/server"
)

func TestMapDisks(t *testing.T) {
	disk := func(device, serial string, size uint64, c content) localDisk {
		return localDisk{server.Disk{Name: device, Device: device, Serial: serial, Size: size, Sector: 512}, c}
	}
	wanted := []server.Disk{disk("root", "own", 10, "").Disk}
	otherSectors := disk("a", "", 10, blank)
	otherSectors.Sector = 4096
	backup := disk("a", "other", 10, holdsData)
	wanted[0].ContentID, backup.ContentID = "gpt", "gpt"
	for name, c := range map[string]struct {
		local              []localDisk
		named              string
		elsewhere, refused bool
		device             string
		why                reason
	}{
		"own before blank":   {local: []localDisk{disk("a", "", 10, blank), disk("b", "own", 10, holdsData)}, device: "b", why: isOwn},
		"a clone's disk":     {local: []localDisk{disk("a", "own", 10, holdsData)}, elsewhere: true, device: "a", why: isSimilar},
		"a copy of the disk": {local: []localDisk{backup}, device: "a", why: isSimilar},
		"smallest blank":     {local: []localDisk{disk("a", "", 30, blank), disk("b", "", 20, blank), disk("c", "", 9, blank)}, device: "b", why: isBlank},
		"nothing fits":       {local: []localDisk{otherSectors, disk("b", "", 10, holdsData), disk("c", "own", 10, bootMedium), disk("d", "", 10, unreadable)}},
		"named before own":   {local: []localDisk{disk("a", "own", 10, holdsData), disk("b", "x", 10, holdsData)}, named: "x", device: "b", why: isNamed},
		"named boot medium":  {local: []localDisk{disk("a", "", 10, bootMedium)}, named: "/dev/a", refused: true},
		"named but absent":   {local: []localDisk{disk("a", "", 10, blank)}, named: "x", refused: true},
		"ambiguous name":     {local: []localDisk{disk("a", "x", 10, blank), disk("b", "x", 10, blank)}, named: "x", refused: true},
	} {
		named := map[string]string{}
		if c.named != "" {
			named["root"] = c.named
		}
		got, err := mapDisks(wanted, c.local, named, !c.elsewhere)
		if (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		} else if err == nil && (got[0].disk.Device != c.device || got[0].why != c.why) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestInspect(t *testing.T) {
	const size = 9 << 20
	path := filepath.Join(t.TempDir(), "disk")
	for want, written := range map[content]map[int]string{
		blank:      nil,
		holdsData:  {size - 8192: "md 1.0"},
		bootMedium: {32769: "CD001", 32808: VolumeLabel + "                  "},
	} {
		data := make([]byte, size)
		for off, text := range written {
			copy(data[off:], text)
		}
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := inspect(path, size); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestBlankDisksKeepTheirPlaces(t *testing.T) {
	disk := func(name, device string) server.Disk {
		return server.Disk{Name: name, Device: device, Size: 1 << 30, Sector: 512, ContentID: name}
	}
	// The server's sdb is excluded, and its system disk has joined the group last.
	local := []localDisk{{disk("", "sda"), blank}, {disk("", "sdb"), blank}, {disk("", "sdc"), blank}}
	targets, err := mapDisks([]server.Disk{disk("data", "sdc"), disk("system", "sda")}, local, nil, true)
	if err != nil || targets[0].disk.Device != "sdc" || targets[1].disk.Device != "sda" || targets[0].why != isBlank {
		t.Error(targets, err)
	}
}
