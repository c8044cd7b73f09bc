package reboot

// This file is compiled with the code of version 0.5.0. See TestUpgradeFifthReleaseKeepsEvidence.

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestShutDown(t *testing.T) {
	b := &bed{T: t, image: os.Getenv("IMAGE"), dir: os.Getenv("DIR"), device: filepath.Base(os.Getenv("DEV")), disk: os.Getenv("DISK")}
	path := filepath.Join(b.dir, File)
	b.sh("mount $DEV $DIR")
	b.must(createFile(path))
	r := record{Disks: b.storage().disks, Volumes: b.storage().fileSystems(b.device), State: stateOfCopy(b.storage().disks)}
	r.State.AddChanged("sda", redoubt.Extent{Off: 300 << 20, Len: 8192})
	b.sh("mount -o remount,ro $DIR")
	r.Volumes = b.storage().takeEvidence(r.Volumes)
	b.sh("cp --sparse=always $IMAGE $IMAGE.before")
	b.must(b.storage().save(r, path))
	b.sh("umount $DIR")
}
