package simulator

import (
	"bytes"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/disk/capture/capturetest"
	"github.com/redoubt-dr/redoubt/source"
)

// In a run with snapshot capture, the source's disks belong to a VM in memory. It outlives the
// daemon, and no backup or restore of the host changes it.

const (
	captureInterval = 2 * time.Second
	// definitionDisk is an image of the host beside the VM's disks, as a VM's definition is. No client uses it.
	definitionDisk = "definition"
)

func (s *site) newTenant(skew time.Duration) func(redoubt.GroupID, source.Premises) source.Tenant {
	return func(_ redoubt.GroupID, p source.Premises) source.Tenant {
		t := &tenant{Machine: s.vm, group: p, cuts: s.model.cuts, skew: skew}
		s.tenant.Store(t)
		return t
	}
}

// hasVM reports whether the host's disks are those of the VM.
func (s *site) hasVM(h *host) bool { return s.vm != nil && h == s.source() }

func stampsOf(c capturetest.Content) disk {
	d := disk{}
	for e, more := c.NextData(0); more; e, more = c.NextData(e.End()) {
		data := make([]byte, e.Len)
		must(c.ReadAt(data, e.Off))
		d.add(e.Off, data)
	}
	return d
}

func readMachine(m *capturetest.Machine, names []string) content {
	c := content{}
	for _, name := range names {
		if d := m.Content(name); d.Size() > 0 {
			c[name] = stampsOf(d)
		}
	}
	return c
}

// withVMTails adds what the VM's disks hold beyond the sizes that production had. A disk that grew
// after the last cut keeps that range in a failback, because it was never part of the group.
func (s *site) withVMTails(contents []content) []content {
	if s.vm == nil {
		return contents
	}
	contents = slices.Clone(contents)
	for _, d := range s.groupDisks {
		for off, st := range stampsOf(s.vm.Content(d.GetName())) {
			if off < d.GetSize() {
				continue
			}
			for i, c := range contents {
				contents[i] = c.with(d.GetName(), off, sectorSize, st)
			}
		}
	}
	return contents
}

func (s *site) capturedDisks(names ...string) (disks []*adminv1.ConfiguredDisk) {
	for _, name := range names {
		disks = append(disks, &adminv1.ConfiguredDisk{Name: name, CapturedSize: uint64(s.diskSize(name))})
	}
	return disks
}

// protectVM makes the call that "redoubt vm protect --capture snapshot" ends with.
func (s *site) protectVM(names []string) {
	path := s.source().path("images", definitionDisk)
	must((&file{mode: 0o600, size: mib, data: map[int64][]byte{0: stamp(1).block()}}).write(path))
	disks := slices.Insert(s.capturedDisks(names...), 1, &adminv1.ConfiguredDisk{Name: definitionDisk, Path: path})
	_, err := askWithin(commandTimeout, s, s.source(), (*admin.Client).CreateGroup, &adminv1.CreateGroupRequest{Group: group, Disks: disks, Settings: map[string]string{
		"capture.mode": "snapshot", "capture.interval": captureInterval.String(), "journal.segment": "1MiB", "journal.max": "8MiB", "verify.every": verifyPeriod.String(),
	}})
	s.logf("protect the VM: error %v", err)
}

// startVM starts the VM of a source that says that it is the writer, and reports whether it runs.
func (s *site) startVM() bool { return !s.tenant.Load().leaving.Load() && s.vm.Start() == nil }

// guestWrite is write for the VM's guest, which needs no daemon. With offline, another program
// writes while the VM is shut down.
func (s *site) guestWrite(verb, name string, place int, offline bool) (acknowledged bool) {
	s.checkServed(s.source())
	h := s.model.current(sourceName)
	if !s.vm.Running() || h.now[0][name] == nil {
		return false
	}
	w := write{disk: name, off: uint64(place) * placeSize % uint64(s.diskSize(name)), host: s.source(), epoch: h.epoch}
	if verb == "write" {
		w.stamp = s.model.newStamp()
	}
	if offline {
		s.vm.Stop()
	}
	s.vm.Write(name, w.stamp.block(), w.off)
	s.logf("%s in the VM: %s place %d, stamp %d", verb, name, w.off/placeSize, w.stamp)
	s.model.wrote(h, w, true)
	return true
}

// filler is data that takes room in a journal, and that the model does not tell from zeros.
var filler = bytes.Repeat([]byte("filler.."), blockSize/8)

// guestBurst overwrites all that lies between the places of a disk, for a few cuts.
func (s *site) guestBurst(cuts int) {
	between := bytes.Repeat(filler, placeSize/blockSize-1)
	for i := 0; i < cuts && s.guestWrite("write", "data", s.rand.IntN(32), false); i++ {
		for off := int64(blockSize); off < s.diskSize("data"); off += placeSize {
			s.vm.Write("data", between, uint64(off))
		}
		time.Sleep(captureInterval)
	}
}

// vmMishap takes a step that begins with "vm".
func (s *site) vmMishap(what string, args []string) {
	switch what {
	case "lose-bitmaps":
		s.vm.LoseBitmaps()
	case "busy":
		s.vm.SetFaults(capturetest.Faults{Busy: true})
	case "cuts-yield": // READS
		s.vm.SetFaults(capturetest.Faults{YieldAfter: number(args[0])})
	case "cuts-end": // READS
		s.vm.SetFaults(capturetest.Faults{EndAfter: number(args[0])})
	case "slow": // DURATION
		s.vm.SetFaults(capturetest.Faults{YieldAfter: 1, Delay: duration(args[0])})
	case "replace": // DISK
		s.vm.Replace(args[0])
		s.model.needsProof = s.model.needsProof || s.vm.Locked()
	case "detach": // DISK
		s.vm.Detach(args[0])
		s.model.tampered()
	case "normal":
		s.vm.SetFaults(capturetest.Faults{})
	case "change-offline": // DISK PLACE
		if size := s.diskSize(args[0]); size > 0 && !s.guestWrite("write", args[0], number(args[1]), true) {
			off := uint64(int64(number(args[1])) * placeSize % size)
			if old := s.readImages()[args[0]][off]; s.model.owed[old].host == s.source() {
				delete(s.model.owed, old)
			}
			s.vm.Write(args[0], s.model.newStamp().block(), off)
			if s.vm.Locked() {
				s.model.needsProof = true
				s.model.seen = append(s.model.seen, s.readImages()) // the branch of lost writes may not be saved yet
				s.model.replicaChanged = true
			} else {
				s.model.tampered()
			}
		}
	case "corrupt": // DISK PLACE
		if size := s.diskSize(args[0]); size > 0 {
			s.vm.Corrupt(args[0], s.model.newStamp().block(), uint64(int64(number(args[1]))*placeSize%size))
			s.model.tampered()
			s.model.silent = true
		}
	case "interfere": // DISK PLACE noticed|doubted|verified
		s.interfereWithVM(args[0], number(args[1]), args[2])
	case "interfere-with-replica": // DISK PLACE
		s.interfereWithReplica(args[0], number(args[1]))
	case "overwritten-at-most": // BLOCKS: a check for fixed lists of steps
		if n := s.vm.Stats().Written / blockSize; n > uint64(number(args[0])) {
			fail("wrong production", "reverse replication has written %d blocks to the VM's disks", n)
		}
	default:
		panic("unknown step: vm " + what)
	}
}

// interfereWithVM damages a disk of the running VM, which is noticed or suspected at once, or
// else found by a verification. A restart of the VM then replicates the damage.
func (s *site) interfereWithVM(name string, place int, how string) {
	size, g := s.diskSize(name), s.refresh(s.source())
	if size == 0 || !s.vm.Running() || !normal(g) || !caughtUp(g) || g.GetReadOnly() {
		return
	}
	block, off := s.model.newStamp().block(), uint64(int64(place)*placeSize%size)
	s.model.tampered()
	s.model.silent = true
	switch how {
	case "noticed":
		s.vm.Interfere(name, block, off)
	case "doubted":
		s.vm.Corrupt(name, block, off)
		s.vm.Touch(name)
	default:
		s.vm.Corrupt(name, block, off)
		s.operate(sourceName, []string{"verify", group})
		differs := func(r *adminv1.HealthReason) bool { return r.GetCode() == "differs" }
		if !slices.ContainsFunc(s.refresh(s.source()).GetHealth().GetReasons(), differs) {
			return // a cut has taken the block along with a write of the guest
		}
	}
	s.vm.LoseBitmaps()
	time.Sleep(5 * captureInterval)
	s.operate(sourceName, []string{"verify", group})
	if normal(s.refresh(s.source())) {
		fail("unnoticed damage", "%s says Normal after it has replicated a known change to the VM's disk", sourceName)
	}
}

// interfereWithReplica damages a disk during reverse replication. Health must report that by itself.
func (s *site) interfereWithReplica(name string, place int) {
	size := s.diskSize(name)
	if size == 0 || !s.vm.Locked() || !normal(s.refresh(s.source())) {
		return
	}
	damage, off := s.model.newStamp(), uint64(int64(place)*placeSize%size)
	s.vm.Interfere(name, damage.block(), off)
	s.model.tampered()
	s.model.needsProof, s.model.replicaChanged = true, true
	time.Sleep(20 * time.Second)
	if normal(s.refresh(s.source())) && s.readImages()[name][off] == damage {
		fail("unnoticed damage", "%s says Normal after a write to the VM's disk during reverse replication", sourceName)
	}
}

// capturedSince reports whether the source says that a cut from after t is stored, if it takes cuts.
func (s *site) capturedSince(t time.Time) bool {
	return s.vm == nil || s.tenant.Load().group.Status().Capture.NewestStored.After(t)
}

// checkBetweenCuts asks for positions that are not listed, which must be refused or be cuts too.
func (s *site) checkBetweenCuts(node *host) {
	head := node.group.GetCommitted()
	for _, back := range []uint64{0, 1 + s.rand.Uint64N(4)} {
		if back < head.GetLsn() {
			p := written(node.group, &adminv1.Position{Epoch: head.GetEpoch(), Lsn: head.GetLsn() - back})
			_ = s.checkPoint(node, position(p), s.model.at(p)) // a refusal is right
		}
	}
}
