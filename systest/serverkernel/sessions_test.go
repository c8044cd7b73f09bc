package serverkernel

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/track"
)

// scsiCommand sends a command with one sector of data through SG_IO.
func scsiCommand(device string, toDevice bool, command ...byte) {
	header := struct {
		id, direction int32
		commandLength uint8
		length        uint32
		data, command *byte
		_             [56]byte
	}{id: 'S', direction: -3, commandLength: uint8(len(command)), length: 512, data: &noise(512)[0], command: &command[0]}
	if toDevice {
		header.direction = -2
	}
	ioctl(device, 0x2285, &header)
}

func testSessions(t *testing.T) {
	nvme, grows := nvmeDisk().Name, newLoop("/tmp/grows", 1<<20)
	disks := []server.Disk{nvmeDisk(), describe(grows), describe("sda"), describe(plainDisk)}
	tracker := follow(disks...)
	defer func() { tracker.Close() }()
	current, used := map[string]string{}, map[string]bool{}
	ends := func(what string, names ...string) {
		t.Helper()
		check(tracker.Follow(disks))
		for _, d := range disks {
			session := must(tracker.Session(d.Name))
			if want := slices.Contains(names, d.Name); want && used[session] || !want && session != current[d.Name] {
				t.Errorf("%s: the session of %s went from %s to %s", what, d.Name, current[d.Name], session)
			}
			current[d.Name], used[session] = session, true
		}
	}
	ends("start", nvme, grows, "sda", plainDisk)

	scsiCommand("sda", false, 0x12, 0, 0, 0, 96, 0) // INQUIRY
	sh("cat /sys/block/vda/serial")
	ends("pass-through reads")
	scsiCommand("sda", true, 0x2a, 0, 0, 0, 0, 0, 0, 0, 1, 0) // WRITE
	ends("SCSI pass-through write", "sda")
	scsiCommand("sda", true, 0x15, 0x10, 0, 0, 0, 0)                                            // MODE SELECT
	scsiCommand("sda", true, 0x85, 10, 6, 0, 0xd6, 0, 1, 0, 0xe0, 0, 0x4f, 0, 0xc2, 0, 0xb0, 0) // SMART WRITE LOG, as in smartctl -l scterc
	scsiCommand("sda", true, 0xa1, 10, 6, 0xd6, 1, 0xe0, 0x4f, 0xc2, 0, 0xb0, 0, 0)
	ends("pass-through commands that send only settings")
	scsiCommand("sda", true, 0x85, 10, 6, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0x40, 0x30, 0) // WRITE SECTORS
	ends("ATA pass-through write", "sda")
	scsiCommand("sda", true, 0xa1, 10, 6, 0xd6, 1, 0xe1, 0x4f, 0xc2, 0, 0xb0, 0, 0)
	ends("SCT data transfer", "sda")
	scsiCommand("sda", false, 0x48, 2, 0, 0, 0, 0, 0, 0, 0, 0) // SANITIZE
	ends("pass-through erasure that sends no data", "sda")
	ioctl(nvme, 0xc0484e43, &[18]uint32{0x08, 1}) // NVME_IOCTL_IO_CMD with Write Zeroes
	ends("NVMe pass-through write", nvme)

	disks = append(disks, describe(slowDisk))
	ends("added disk", slowDisk)
	check(tracker.Follow(disks[:4]))
	ends("disk that was left out", slowDisk)

	sh("truncate -s 2M /tmp/grows; losetup -c /dev/" + grows)
	check(write(grows, 1<<20, block))
	ends("write past the known end", grows)
	disks[1] = describe(grows)
	ends("new size", grows)

	sh(scsiDebug + "echo -1 >add_host; echo 1 >add_host; until test -e /sys/block/sda/diskseq; do sleep 0.1; done")
	if used[must(tracker.Session("sda"))] {
		t.Error("a replaced disk keeps its session until Follow")
	}
	ends("replaced disk", "sda")

	removePath := func() { sh("echo 1 >/sys/block/" + nvmePaths()[1] + "/device/device/remove") }
	addPath := func() {
		sh("echo 1 >/sys/bus/pci/rescan")
		await(func() bool { return len(nvmePaths()) == 2 })
	}
	removePath()
	disks[0] = nvmeDisk()
	ends("removed path")
	addPath()
	await(func() bool {
		writeOnce(nvme, 8)
		return sh("awk '{ print $5 }' /sys/block/"+nvmePaths()[1]+"/stat") != "0"
	})
	removePath()
	ends("path that came and went", nvme)
	addPath()
	disks[0] = nvmeDisk()
	ends("new path", nvme)

	check(tracker.Close())
	tracker = follow(disks...)
	ends("restart")
	check(tracker.Close())
	check(os.Rename(filepath.Dir(pinned("*")[0]), pinDir+"/track-0"))
	tracker = follow(disks...)
	ends("other version", nvme, grows, "sda", plainDisk, slowDisk)
	if list := pinned("issue0"); len(list) != 1 {
		t.Errorf("the other version has not been removed: %v", list)
	}
	check(track.Remove(pinDir)) // as an unmount does, this detaches the programs
	if session, err := tracker.Session(plainDisk); err == nil {
		t.Errorf("session %s continues without the programs", session)
	}
}
