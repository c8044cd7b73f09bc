package move

import (
	"errors"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// qemu-img would copy, and compare, the wrong range of the backing file.
func TestSlicedBackingImageIsNotCopiedOffline(t *testing.T) {
	for _, slice := range []string{"", `<slices><slice type='storage' offset='512' size='512'/></slices>`} {
		var k libvirtxml.DomainDisk
		err := k.Unmarshal(`<disk type='file'><source file='/top'/><target dev='vda'/>
			<backingStore type='file'><format type='raw'/><source file='/base'>` + slice + `</source><backingStore/></backingStore></disk>`)
		if err != nil {
			t.Fatal(err)
		}
		if err := checkOffline("web", k, "/top"); (err != nil) != (slice != "") {
			t.Errorf("with %q: %v", slice, err)
		}
	}
}

func TestDiskMustMatchItsDefinition(t *testing.T) {
	d := &libvirt.Domain{Name: "web", Live: domainWith(t, "old old"), Config: domainWith(t, "old other")}
	for target, refused := range map[string]bool{"vda": false, "vdb": true} {
		if err := checkDisk(d, libvirt.DiskAt(d.Live, target)); errors.Is(err, redoubt.ErrState) != refused {
			t.Errorf("%s: %v", target, err)
		}
	}
}
