package move

import (
	"testing"

	"libvirt.org/go/libvirtxml"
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
		if err := new(mover).vetOffline(&k, "/top"); (err != nil) != (slice != "") {
			t.Errorf("with %q: %v", slice, err)
		}
	}
}
