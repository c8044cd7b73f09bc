package snapshot

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm/storage"
)

const (
	// A bitmap is named bitmapPrefix + "CUT-LAYERS-SIZE", after its disk at the cut.
	bitmapPrefix = "redoubt-cut-"
	// maxBits limits a bitmap to 64 MiB of QEMU's memory, which is 2 TiB in blocks of 4 KiB.
	maxBits = 1 << 29
	// maxMigratedBits limits a bitmap that migrates with the VM. QEMU counts each bit as a byte that must be sent
	// while the guest is stopped, so Proxmox would raise the allowed downtime until it covers them.
	maxMigratedBits = 1 << 21
)

// object holds the arguments of a QMP command.
type object = map[string]any

// monitor is a connection to QEMU, directly or through libvirt.
type monitor interface {
	QMP(command string, arguments, result any) error
}

// graph is QEMU's block nodes.
type graph []*node

type node struct {
	Name     string    `json:"node-name"`
	Driver   string    `json:"drv"`
	File     string    `json:"file"`
	ReadOnly bool      `json:"ro"`
	Image    image     `json:"image"`
	Bitmaps  []*bitmap `json:"dirty-bitmaps"`

	// These are used only for Proxmox.
	Children     []child `json:"children"`
	Active       *bool   `json:"active"`
	DetectZeroes string  `json:"detect_zeroes"`

	// queryGraph learns the bitmaps only of the first node of each device.
	bitmapsUnknown bool
}

type image struct {
	Filename, Format string
	Size             uint64     `json:"virtual-size"`
	Backing          *image     `json:"backing-image"`
	Snapshots        []struct{} // internal ones
	storage.Parts    `json:"format-specific"`
}

type bitmap struct {
	Name                                string
	Count, Granularity                  uint64
	Recording, Inconsistent, Persistent bool
	Busy                                bool
}

func (g graph) named(name string) *node {
	for _, n := range g {
		if n.Name == name {
			return n
		}
	}
	return nil
}

func nodeName(index uint, part string) string { return fmt.Sprintf("libvirt-%d-%s", index, part) }

// top returns the node that gets the guest's writes to k, or nil.
func (g graph) top(k libvirtxml.DomainDisk) *node { return g.layer(k.Source.Index) }

// layer returns the highest node of an image, or nil. Newer versions of libvirt give a raw image no format node.
func (g graph) layer(index uint) *node {
	for _, part := range []string{"format", "slice-sto", "storage"} {
		if n := g.named(nodeName(index, part)); n != nil {
			return n
		}
	}
	return nil
}

// files returns the local files and devices of one layer of a disk.
func (g graph) files(index uint) (paths []string) {
	if n := g.named(nodeName(index, "storage")); n != nil && filepath.IsAbs(n.File) {
		paths = append(paths, n.File)
	}
	if n := g.named(nodeName(index, "format")); n != nil {
		paths = append(paths, n.Image.Paths()...)
	}
	return paths
}

// scratch returns the two nodes of a scratch file. Either may be nil.
func (g graph) scratch(path string) (format, file *node) {
	for _, n := range g {
		if n.Driver == "file" && n.File == path {
			return g.named(strings.TrimSuffix(n.Name, "storage") + "format"), n
		}
	}
	return nil, nil
}

// layersOf returns the indexes of a running domain's images for k, from the top.
func layersOf(k libvirtxml.DomainDisk) []uint {
	layers := []uint{k.Source.Index}
	for below := k.BackingStore; below != nil && below.Format != nil; below = below.BackingStore {
		layers = append(layers, below.Index)
	}
	return layers
}

// bitmapStem returns how the names of a cut's bitmaps begin.
func bitmapStem(cut string) string { return bitmapPrefix + cut + "-" }

// parseBitmapName returns what the name of a cut's bitmap says about its disk.
func parseBitmapName(name, cut string) (layers int, size uint64) {
	_, _ = fmt.Sscanf(strings.TrimPrefix(name, bitmapStem(cut)), "%d-%d", &layers, &size) // with size 0, all of it is new
	return layers, size
}

// tracking returns the node's bitmap of a cut if it is valid, or nil.
func (n *node) tracking(cut string) *bitmap {
	for _, b := range n.Bitmaps {
		if strings.HasPrefix(b.Name, bitmapStem(cut)) && b.Recording && !b.Inconsistent {
			return b
		}
	}
	return nil
}

// storesBitmaps reports whether the node gets persistent bitmaps. See stored.go for the snapshots.
func (n *node) storesBitmaps() bool {
	able := n.Driver == "qcow2" && n.Image.Data.Compat == "1.1" && !n.ReadOnly
	return able && len(n.Image.Snapshots) == 0
}

// blocksReverts reports whether the node has internal snapshots, and a persistent bitmap of Redoubt.
func (n *node) blocksReverts() bool {
	return len(n.Image.Snapshots) > 0 && slices.ContainsFunc(n.Bitmaps, func(b *bitmap) bool { return b.Persistent && strings.HasPrefix(b.Name, bitmapPrefix) })
}

// addBitmap returns the action that starts to track writes for a cut.
func (n *node) addBitmap(cut string, layers int, bits uint64) object {
	granularity := uint64(4096)
	for n.Image.Size/granularity > bits {
		granularity *= 2
	}
	name := fmt.Sprintf("%s%d-%d", bitmapStem(cut), layers, n.Image.Size)
	return bitmapAction("add", object{"node": n.Name, "name": name, "granularity": granularity, "persistent": n.storesBitmaps()})
}

// removeBitmaps returns the actions that remove Redoubt's bitmaps, except those of one cut and those
// that are stored in a read-only image.
func (g graph) removeBitmaps(except string) (actions []object) {
	for _, n := range g {
		for _, b := range n.Bitmaps {
			keep := strings.HasPrefix(b.Name, bitmapStem(except)) || b.Persistent && n.ReadOnly
			if strings.HasPrefix(b.Name, bitmapPrefix) && !keep {
				actions = append(actions, bitmapAction("remove", object{"node": n.Name, "name": b.Name}))
			}
		}
	}
	return actions
}

func bitmapAction(verb string, data object) object {
	return object{"type": "block-dirty-bitmap-" + verb, "data": data}
}

func transact(s monitor, actions []object) error {
	if len(actions) == 0 {
		return nil
	}
	return s.QMP("transaction", object{"actions": actions}, nil)
}

// queryJobs returns the status of QEMU's jobs by their IDs.
func queryJobs(s monitor) (map[string]string, error) {
	var list []struct{ ID, Status string }
	err := s.QMP("query-jobs", nil, &list)
	jobs := map[string]string{}
	for _, j := range list {
		jobs[j.ID] = j.Status
	}
	return jobs, err
}

// jobActive reports whether a backup job with this status still preserves its view.
func jobActive(status string) bool { return status == "running" || status == "paused" }
