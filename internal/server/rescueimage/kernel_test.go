package rescueimage

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestSelectModules(t *testing.T) {
	got := selectModules(`kernel/drivers/scsi/sd_mod.ko.xz: kernel/block/t10-pi.ko.xz
kernel/drivers/net/virtio_net.ko.xz:
kernel/drivers/net/wireless/ath/ath.ko.xz: kernel/net/wireless/cfg80211.ko.xz
kernel/drivers/md/md-mod.ko.xz:
kernel/fs/ext4/ext4.ko.xz:
updates/dkms/ice.ko:
updates/dkms/nvidia.ko:
`)
	if !slices.Equal(got, []string{"kernel/block/t10-pi.ko.xz", "kernel/drivers/net/virtio_net.ko.xz", "kernel/drivers/scsi/sd_mod.ko.xz", "updates/dkms/ice.ko"}) {
		t.Error(got)
	}
}

func TestFindKernel(t *testing.T) {
	root := t.TempDir()
	install := func(files ...string) {
		for _, name := range files {
			if err := put(root, name, nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	install("boot/vmlinuz-1", "lib/modules/1/modules.dep", "lib/modules/removed/modules.dep")
	if k, err := findKernel(root, ""); err != nil || k.version != "1" {
		t.Errorf("the only kernel: %v, %v", k, err)
	}
	install("usr/lib/modules/2/vmlinuz", "usr/lib/modules/2/modules.dep")
	if _, err := findKernel(root, ""); !errors.Is(err, redoubt.ErrNotFound) || !strings.HasSuffix(redoubt.Hint(err), ": 1, 2") {
		t.Errorf("two kernels: %v; %s", err, redoubt.Hint(err))
	}
	if k, err := findKernel(root, "2"); err != nil || k.image != root+"/usr/lib/modules/2/vmlinuz" {
		t.Errorf("a named kernel: %v, %v", k, err)
	}
}
