package bootloader_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/server/bootloader"
	"github.com/redoubt-dr/redoubt/internal/server/servertest"
)

const (
	older = servertest.OldRevocations
	newer = servertest.NewRevocations
)

var entry = servertest.BootEntry(`\EFI\debian\shimx64.efi`)

func find(disk, entry []byte) (bootloader.Chain, error) {
	return bootloader.Find([]*io.SectionReader{io.NewSectionReader(bytes.NewReader(disk), 0, int64(len(disk)))}, entry)
}

func TestRefusal(t *testing.T) {
	parse := func(path string, data []byte) bootloader.Program {
		p, err := bootloader.ParseProgram(path, data)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	oldShim, newShim := parse("shim", servertest.Shim(older)), parse("shim", servertest.Shim(newer))
	oldGRUB, newGRUB := parse("grub", servertest.GRUB("4")), parse("grub", servertest.GRUB("5"))
	const revoked = "grub has SBAT generation 4 of grub, and the revocation list 2025021800 requires 5"
	for i, c := range []struct {
		chain    bootloader.Chain
		firmware bootloader.Revocations
		want     string
	}{
		{bootloader.Chain{oldShim, oldGRUB}, "", ""},
		{bootloader.Chain{oldShim, oldGRUB}, older, ""},
		{bootloader.Chain{oldShim, oldGRUB}, newer, revoked},
		{bootloader.Chain{newShim, oldGRUB}, older, revoked},
		{bootloader.Chain{oldShim, newGRUB}, newer, ""},
		{bootloader.Chain{oldGRUB}, newer, ""},
		{bootloader.Chain{oldShim, newGRUB}, "sbat,1,2030010100\nshim,5\n", "shim has SBAT generation 4 of shim, and the revocation list 2030010100 requires 5"},
		{bootloader.Chain{oldShim, {Path: "grub"}}, older, "grub is not signed"},
	} {
		if got := c.chain.Refusal(c.firmware); got != c.want {
			t.Errorf("case %d: got %q, want %q", i, got, c.want)
		}
	}
}

func TestFindChoosesLikeTheFirmware(t *testing.T) {
	const debian, fallback = "/EFI/debian/shimx64.efi and /EFI/debian/grubx64.efi", "/EFI/BOOT/BOOTX64.EFI"
	for _, c := range []struct {
		files string
		entry []byte
		want  string
	}{
		{"debian/shimx64.efi debian/grubx64.efi BOOT/BOOTX64.EFI", entry, debian},
		{"DEBIAN/SHIMX64.EFI DEBIAN/GRUBX64.EFI", entry, debian},
		{"BOOT/BOOTX64.EFI BOOT/grubx64.efi", entry, fallback + " and /EFI/BOOT/grubx64.efi"},
		{"BOOT/BOOTX64.EFI opensuse-leap-micro/grub.efi", nil, fallback + " and /EFI/opensuse-leap-micro/grub.efi"},
		{"debian/grubx64.efi", entry, "missing"},
		{"debian/grubx64.efi", nil, "unknown"},
		{"debian/shimx64.efi", entry, "unknown"},
	} {
		files := map[string][]byte{}
		for _, name := range strings.Fields(c.files) {
			if files[name] = servertest.Shim(older); strings.Contains(strings.ToLower(name), "grub") {
				files[name] = servertest.GRUB("4")
			}
		}
		chain, err := find(servertest.BootDisk(t, files), c.entry)
		got := chain.String()
		if errors.Is(err, bootloader.ErrMissing) {
			got = "missing"
		} else if err != nil {
			got = "unknown"
		}
		if got != c.want {
			t.Errorf("%s: got %q and %v, want %q", c.files, got, err, c.want)
		}
	}
}

// The distribution's unsigned GRUB is found in each kind of FAT.
func TestFindReadsRealFileSystems(t *testing.T) {
	const grub = "/usr/lib/grub/x86_64-efi/monolithic/grubx64.efi"
	data, err := os.ReadFile(grub)
	if err != nil {
		t.Skip(err)
	}
	for _, bits := range []int{12, 16, 32} {
		dir := t.TempDir()
		cmd := exec.Command("sh", "-ec", fmt.Sprintf(`truncate -s 44M disk
			printf 'label: gpt\n,1M\n,40M,U\n' | sfdisk -q disk
			mkfs.vfat -F %d --offset 4096 disk 40960
			at=disk@@2M; head -c 100000 /dev/zero >gap
			mmd -i $at ::/EFI ::/EFI/debian; mcopy -i $at gap ::/a; mcopy -i $at gap ::/b; mdel -i $at ::/a
			mcopy -i $at %s ::/EFI/debian/`, bits, grub))
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		disk, _ := os.ReadFile(filepath.Join(dir, "disk"))
		chain, err := find(disk, servertest.BootEntry(`\EFI\debian\grubx64.efi`))
		want, _ := bootloader.ParseProgram("/EFI/debian/grubx64.efi", data)
		if err != nil || fmt.Sprintf("%v", []bootloader.Program(chain)) != fmt.Sprintf("[%v]", want) || chain.Refusal("") != want.Path+" is not signed" {
			t.Errorf("FAT%d: %v, %v", bits, []bootloader.Program(chain), err)
		}
	}
}

func FuzzParseProgram(f *testing.F) {
	f.Add(servertest.Shim(newer), older)
	f.Fuzz(func(_ *testing.T, data []byte, firmware string) {
		p, _ := bootloader.ParseProgram("shim", data)
		bootloader.Chain{p}.Refusal(bootloader.Revocations(firmware))
	})
}

func FuzzFind(f *testing.F) {
	// The seed is a FAT12 partition at sector 1, with one sector for each of its parts and files.
	disk := make([]byte, 8192)
	for off, text := range map[int]string{446 + 4: "\xef\x00\x00\x00\x01\x00\x00\x00\x0f", 510: "\x55\xaa",
		512 + 11: "\x00\x02\x01\x01\x00\x01\x10\x00\x0f\x00\xf8\x01", 1022: "\x55\xaa", 1024: "\xf8\xff\xff\xff\xff\xff\xff\x0f",
		1536: "EFI        \x10", 1536 + 26: "\x02", 2048: "BOOT       \x10", 2048 + 26: "\x03",
		2560: "BOOTX64 EFI", 2560 + 26: "\x04\x00\x00\x02", 3072: string(servertest.GRUB("4")[:512])} {
		copy(disk[off:], text)
	}
	if _, err := find(disk, entry); err != nil {
		f.Fatal(err)
	}
	f.Add(disk, entry)
	f.Fuzz(func(_ *testing.T, disk, entry []byte) { _, _ = find(disk, entry) })
}
