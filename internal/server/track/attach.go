package track

import (
	"errors"
	"fmt"
	"strings"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/btf"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

const (
	stateMap     = "redoubt_state"
	queuesMap    = "redoubt_queues"
	untrackedMap = "redoubt_others"

	maxQueues = 4096
	nameBytes = 32 // DISK_NAME_LEN
)

const kernelHint = "use Linux 5.15 or later with CONFIG_DEBUG_INFO_BTF and CONFIG_BPF_EVENTS, such as the kernel of Debian 12 or Ubuntu 22.04; of older kernels, only RHEL 9's is known to have the features"

// An event is the name of a tracepoint without "block_rq_".
type event string

const (
	issue    event = "issue"
	complete event = "complete"
	requeue  event = "requeue"
)

// programNames yields the copies of each program in the order in which they run.
func programNames(yield func(string, event) bool) {
	for _, e := range []event{complete, requeue, issue} {
		for n := range copies {
			if !yield(fmt.Sprint(e, n), e) {
				return
			}
		}
	}
}

// attached has the running programs. Unless they are pinned, they end with Close or with the process.
type attached struct {
	*ebpf.Collection
	links map[string]link.Link
}

func attach() (_ *attached, err error) {
	defer func() {
		if errors.Is(err, unix.EPERM) {
			err = &redoubt.Error{Op: "load the eBPF programs that track writes", Err: unix.EPERM,
				Hint: "run as root, outside a container, and allow the bpf system call"}
		} else if err != nil {
			err = &redoubt.Error{Op: "track writes", Err: fmt.Errorf("this kernel is not supported: %w", err), Hint: kernelHint}
		}
	}()
	cache := btf.NewCache()
	types, err := cache.Kernel()
	if err != nil {
		return nil, err
	}
	k := &kernelTypes{spec: types, scsiCommand: findSCSICommand(cache, types)}
	spec := &ebpf.CollectionSpec{Programs: map[string]*ebpf.ProgramSpec{}, Maps: map[string]*ebpf.MapSpec{
		stateMap:     arraySpec(stateMap, rowWords),
		queuesMap:    {Name: queuesMap, Type: ebpf.HashOfMaps, KeySize: 8, ValueSize: 4, MaxEntries: maxQueues, InnerMap: diskSpec(1)},
		untrackedMap: {Name: untrackedMap, Type: ebpf.Hash, KeySize: 8, ValueSize: nameBytes, MaxEntries: maxQueues},
	}}
	for name, e := range programNames {
		// The kernel lets only programs with a licence that is compatible with the GPL read its structures.
		spec.Programs[name] = &ebpf.ProgramSpec{Name: "redoubt_" + string(e), License: "Dual MIT/GPL",
			Type: ebpf.Tracing, AttachType: ebpf.AttachTraceRawTp, AttachTo: "block_rq_" + string(e), Instructions: program(k, e)}
	}
	if k.err != nil {
		return nil, k.err
	}
	a := &attached{links: map[string]link.Link{}}
	if a.Collection, err = ebpf.NewCollectionWithOptions(spec, ebpf.CollectionOptions{Cache: cache}); err != nil {
		return nil, err
	}
	for name := range programNames {
		l, err := link.AttachTracing(link.TracingOptions{Program: a.Programs[name]})
		if err != nil {
			a.Close()
			return nil, err
		}
		a.links[name] = l
	}
	return a, nil
}

// Close releases the process's references.
func (a *attached) Close() {
	for _, l := range a.links {
		l.Close()
	}
	a.Collection.Close()
}

// kernelTypes finds the fields of the running kernel's structures. It keeps the first error.
type kernelTypes struct {
	spec        *btf.Spec
	scsiCommand int32 // see findSCSICommand
	err         error
}

// offset returns the offset of a field such as "bio.bi_iter.bi_size", which must have the given size.
func (k *kernelTypes) offset(path string, size int) int16 {
	names := strings.Split(path, ".")
	candidates, _ := k.spec.AnyTypesByName(names[0])
	for _, t := range candidates {
		if offset, ok := findField(t, names[1:], size); ok {
			return int16(offset.Bytes())
		}
	}
	if k.err == nil {
		k.err = fmt.Errorf("it has no field %s of %d bytes", path, size)
	}
	return 0
}

func findField(t btf.Type, path []string, size int) (btf.Bits, bool) {
	if len(path) == 0 {
		n, err := btf.Sizeof(t)
		return 0, err == nil && n == size
	}
	var members []btf.Member
	switch t := btf.UnderlyingType(t).(type) {
	case *btf.Struct:
		members = t.Members
	case *btf.Union:
		members = t.Members
	}
	for _, m := range members {
		rest := path
		if m.Name == path[0] && m.BitfieldSize == 0 {
			rest = path[1:]
		} else if m.Name != "" {
			continue
		}
		if offset, ok := findField(m.Type, rest, size); ok {
			return m.Offset + offset, true
		}
	}
	return 0, false
}
