package snapshot

import (
	"cmp"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

var errPulling = busyWithJob("virsh blockpull is running")

// listAllNodes returns every node with its bitmaps, or errPulling during a block pull.
//
// QEMU 7.2 crashes, and loses the pulled data, if its nodes are listed as a pull ends. A short
// pull can slip past the check, so use queryGraph wherever that is enough.
func listAllNodes(s *libvirt.Session) (g graph, err error) {
	if pulling, err := hasJob(s, "stream"); err != nil || pulling {
		return nil, cmp.Or(err, errPulling)
	}
	err = s.QMP("query-named-block-nodes", object{"flat": true}, &g)
	return g, err
}

// hasJob reports whether QEMU has a block job of the given type.
func hasJob(s *libvirt.Session, kind string) (bool, error) {
	type job struct{ Type string }
	var jobs []job
	err := s.QMP("query-jobs", nil, &jobs)
	return slices.Contains(jobs, job{kind}), err
}

// blockDevice is a disk of the guest in the answer to query-block.
type blockDevice struct {
	Path     string `json:"qdev"`
	Inserted *node  `json:"inserted"`
}

// namedChain is a node in the answer to query-blockstats.
type namedChain struct {
	Name    string      `json:"node-name"`
	Backing *namedChain `json:"backing"`
}

// queryGraph returns the backing chains of the guest's devices. query-block describes their layers,
// and query-blockstats names them. The two disagree if a chain changes in between.
func queryGraph(s *libvirt.Session) (graph, error) {
	for range 3 {
		var devices []blockDevice
		var names []namedChain
		if err := s.QMP("query-block", nil, &devices); err != nil {
			return nil, err
		}
		if err := s.QMP("query-blockstats", nil, &names); err != nil {
			return nil, err
		}
		if g, ok := joinChains(devices, names); ok {
			return g, nil
		}
	}
	return listAllNodes(s)
}

func joinChains(devices []blockDevice, names []namedChain) (g graph, ok bool) {
	for _, device := range devices {
		first := device.Inserted
		if first == nil {
			continue
		}
		i := slices.IndexFunc(names, func(c namedChain) bool { return c.Name == first.Name })
		if i < 0 {
			return nil, false
		}
		name, layer := &names[i], &first.Image
		for ; name != nil && layer != nil; name, layer = name.Backing, layer.Backing {
			path, err := localPath(layer.Filename)
			if err != nil { // QEMU truncates a long description
				return nil, false
			}
			n := first
			if layer != &first.Image {
				n = &node{Name: name.Name, Driver: layer.Format, Image: *layer, bitmapsUnknown: true}
			}
			n.File, g = path, append(g, n)
			if file := storageNode(n.Name); file != n.Name {
				g = append(g, &node{Name: file, File: path, bitmapsUnknown: true})
			}
		}
		if name != nil || layer != nil {
			return nil, false
		}
	}
	return g, true
}

// storageNode returns the name of the lowest node in the same layer of a disk.
func storageNode(name string) string {
	return strings.NewReplacer("-format", "-storage", "-slice-sto", "-storage").Replace(name)
}

// localPath returns the file or device that one of QEMU's file names refers to, or "".
func localPath(filename string) (string, error) {
	if text, ok := strings.CutPrefix(filename, "json:"); ok {
		type options struct {
			Filename string
			File     *options
		}
		var o options
		if err := json.Unmarshal([]byte(text), &o); err != nil {
			return "", err
		}
		for o.File != nil {
			o = *o.File
		}
		filename = o.Filename
	}
	if !filepath.IsAbs(filename) {
		return "", nil
	}
	return filename, nil
}

// queryWithDetached is like queryGraph, but includes images that are in no backing chain, such as scratch files.
func queryWithDetached(s *libvirt.Session) (graph, error) {
	var all []namedChain
	if err := s.QMP("query-blockstats", object{"query-nodes": true}, &all); err != nil {
		return nil, err
	}
	g, err := queryGraph(s)
	isDetached := func(c namedChain) bool { return strings.HasSuffix(c.Name, "-storage") && g.named(c.Name) == nil }
	if err == nil && slices.ContainsFunc(all, isDetached) {
		return listAllNodes(s)
	}
	return g, err
}

// queryScratchNodes returns the names of the scratch files' format nodes, by path.
func queryScratchNodes(s *libvirt.Session) (map[string]string, error) {
	names, err := s.ScratchNodes()
	if err != nil || len(names) > 0 {
		return names, err
	}
	g, err := queryWithDetached(s)
	for _, n := range g {
		if format, _ := g.scratch(n.File); format != nil {
			names[n.File] = format.Name
		}
	}
	return names, err
}
