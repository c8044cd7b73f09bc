package snapshot

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/storage"
)

const (
	// A bitmap is named bitmapPrefix + "CUT-LAYERS-SIZE", after its disk at the cut. The number of
	// layers matters because removing one that is smaller than its base uncovers data without a write.
	bitmapPrefix = "redoubt-cut-"
	// maxBits limits a bitmap to 64 MiB of QEMU's memory, which is 2 TiB in blocks of 4 KiB.
	maxBits = 1 << 29
)

// object holds the arguments of a QMP command.
type object = map[string]any

// graph is QEMU's block nodes.
type graph []*node

type node struct {
	Name    string    `json:"node-name"`
	Driver  string    `json:"drv"`
	File    string    `json:"file"`
	Image   image     `json:"image"`
	Bitmaps []*bitmap `json:"dirty-bitmaps"`

	// queryGraph learns the bitmaps only of the first node of each device.
	bitmapsUnknown bool
}

type image struct {
	Filename, Format string
	Size             uint64 `json:"virtual-size"`
	Backing          *image `json:"backing-image"`
	storage.Parts    `json:"format-specific"`
}

type bitmap struct {
	Name                    string
	Count, Granularity      uint64
	Recording, Inconsistent bool
}

func (g graph) named(name string) *node {
	for _, n := range g {
		if n.Name == name {
			return n
		}
	}
	return nil
}

// top returns the node that gets the guest's writes to k, or nil. Newer versions of libvirt give a
// raw disk no format node.
func (g graph) top(k libvirtxml.DomainDisk) *node {
	for _, layer := range []string{"format", "slice-sto", "storage"} {
		if n := g.named(fmt.Sprintf("libvirt-%d-%s", k.Source.Index, layer)); n != nil {
			return n
		}
	}
	return nil
}

// files returns the local files and devices of one layer of a disk.
func (g graph) files(index uint) (paths []string) {
	if n := g.named(fmt.Sprintf("libvirt-%d-storage", index)); n != nil && filepath.IsAbs(n.File) {
		paths = append(paths, n.File)
	}
	if n := g.named(fmt.Sprintf("libvirt-%d-format", index)); n != nil {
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

// bitmapStem returns the name of a cut's bitmap on k, up to the size.
func bitmapStem(cut string, k libvirtxml.DomainDisk) string {
	layers := 1
	for below := k.BackingStore; below != nil && below.Format != nil; below = below.BackingStore {
		layers++
	}
	return fmt.Sprintf("%s%s-%d-", bitmapPrefix, cut, layers)
}

// tracking returns the bitmap that has all writes since a cut, or nil, and the node's size at that cut.
func (n *node) tracking(cut string, k libvirtxml.DomainDisk) (*bitmap, uint64) {
	for _, b := range n.Bitmaps {
		if rest, ok := strings.CutPrefix(b.Name, bitmapStem(cut, k)); ok && b.Recording && !b.Inconsistent {
			if size, err := strconv.ParseUint(rest, 10, 64); err == nil {
				return b, size
			}
		}
	}
	return nil, 0
}

// addBitmap returns the action that starts to track writes for a cut.
func (n *node) addBitmap(cut string, k libvirtxml.DomainDisk) object {
	granularity := uint64(4096)
	for n.Image.Size/granularity > maxBits {
		granularity *= 2
	}
	return bitmapAction("add", object{"node": n.Name, "name": fmt.Sprint(bitmapStem(cut, k), n.Image.Size), "granularity": granularity})
}

// removeBitmaps returns the actions that remove Redoubt's bitmaps, except those of one cut.
func (g graph) removeBitmaps(except string) (actions []object) {
	for _, n := range g {
		for _, b := range n.Bitmaps {
			if strings.HasPrefix(b.Name, bitmapPrefix) && !strings.HasPrefix(b.Name, bitmapPrefix+except+"-") {
				actions = append(actions, bitmapAction("remove", object{"node": n.Name, "name": b.Name}))
			}
		}
	}
	return actions
}

func bitmapAction(verb string, data object) object {
	return object{"type": "block-dirty-bitmap-" + verb, "data": data}
}

func transact(s *libvirt.Session, actions []object) error {
	if len(actions) == 0 {
		return nil
	}
	return s.QMP("transaction", object{"actions": actions}, nil)
}

// queryJobs returns the status of QEMU's jobs by their IDs.
func queryJobs(s *libvirt.Session) (map[string]string, error) {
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
