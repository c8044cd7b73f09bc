package simulator

import (
	"cmp"
	"slices"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// write is one block or some of its sectors that a client wrote, or cleared if the stamp is zeros.
type write struct {
	stamp stamp
	disk  string
	off   uint64
	part  uint64 // its length, unless that is a block
	host  *host
	epoch uint64

	outside bool // another program made it, in the file at the image's path
}

func (w write) size() uint64 { return cmp.Or(w.part, blockSize) }

// write sends one request to every host that serves production. verb is write, trim or zero.
func (s *site) write(verb, name string, place int) (acknowledged bool) {
	return s.writeStamp(verb, name, place, s.model.newStamp)
}

// writeStamp is like write, but next chooses the data for each host.
func (s *site) writeStamp(verb, name string, place int, next func() stamp) (acknowledged bool) {
	inVM := s.vm != nil && s.guestWrite(verb, name, place, false)
	return s.send(verb, write{disk: name, off: uint64(place) * placeSize}, next) || inVM
}

// writeSectors is like write, for count sectors of the place's block. It leaves out a captured VM,
// whose cuts have whole blocks.
func (s *site) writeSectors(verb, name string, place, first, count int) {
	count = min(count, blockSize/sectorSize-first)
	s.send(verb, write{disk: name, off: uint64(place*placeSize + first*sectorSize), part: uint64(count * sectorSize)}, s.model.newStamp)
}

// send makes the request for a range at every host that serves production over NBD.
func (s *site) send(verb string, where write, next func() stamp) (acknowledged bool) {
	name := where.disk
	for _, h := range s.writers() {
		if s.hasVM(h) || !s.checkServed(h) {
			continue
		}
		i := slices.IndexFunc(h.group.Disks, func(d *adminv1.Disk) bool { return d.GetName() == name })
		if i < 0 {
			continue
		}
		d := h.group.Disks[i]
		w := write{disk: name, off: where.off % d.GetSize(), part: where.part, host: h, epoch: h.group.Head.GetEpoch()}
		if verb == "write" {
			w.stamp = next()
		}
		err := s.withDisk(h, d, func(c *oracle.Client) error {
			switch verb {
			case "zero":
				return c.Zero(w.off, uint32(w.size()), true)
			case "trim":
				if err := c.Trim(w.off, uint32(w.size())); err != nil {
					return err
				}
				return c.Flush()
			}
			return c.Write(w.stamp.data(w.size()), w.off, true)
		})
		s.logf("%s at %s: %s place %d, stamp %d, error %v", verb, h.name, name, w.off/placeSize, w.stamp, err)
		s.model.wrote(s.writtenTo(h), w, err == nil)
		acknowledged = acknowledged || err == nil
	}
	return acknowledged
}

// rewriteSector has a client of the source write half of a block back as it has read it. If the
// sites differ there, the secondary gets a block that is half of each.
func (s *site) rewriteSector(name string, place int) {
	source := s.source()
	if !s.checkServed(source) {
		return
	}
	for _, d := range source.group.Disks {
		if d.GetName() != name {
			continue
		}
		off, half := uint64(place)*placeSize%d.GetSize(), make([]byte, blockSize/2)
		s.logf("rewrite: error %v", s.withDisk(source, d, func(c *oracle.Client) error {
			if _, err := c.ReadAt(half, int64(off)); err != nil {
				return err
			}
			return c.Write(half, off, true)
		}))
	}
}

// burst writes zeros over zeros, so many MiB of them, to fill the journal.
func (s *site) burst(megabytes int) {
	between := make([]byte, placeSize-blockSize)
	if s.vm != nil {
		s.guestBurst(min(megabytes, 4))
	}
	for _, h := range s.writers() {
		if s.hasVM(h) || !s.checkServed(h) {
			continue
		}
		d := h.group.Disks[0]
		err := s.withDisk(h, d, func(c *oracle.Client) (err error) {
			for i := uint64(0); i < uint64(megabytes)*mib/placeSize && err == nil; i++ {
				err = c.Write(between, i*placeSize%d.GetSize()+blockSize, false)
			}
			return err
		})
		s.logf("burst at %s: error %v", h.name, err)
	}
}

// noiseTag begins each sector of noise. The model does not tell noise from zeros.
const noiseTag = "noise..."

// writeNoise fills the range after the first place with random data. All other data compresses so
// well that it crosses even a limited link at once.
func (s *site) writeNoise() {
	noise := s.noise(0xff)
	for _, h := range s.writers() {
		if !s.hasVM(h) && s.checkServed(h) {
			err := s.withDisk(h, h.group.Disks[0], func(c *oracle.Client) error { return c.Write(noise, blockSize, false) })
			s.logf("noise at %s: error %v", h.name, err)
		}
	}
}

// noise returns data for the range between two places. The bits of mask are random in each byte.
func (s *site) noise(mask byte) []byte {
	noise := make([]byte, placeSize-blockSize)
	for i := range noise {
		noise[i] = byte(s.rand.Uint32()) & mask
	}
	for off := 0; off < len(noise); off += sectorSize {
		copy(noise[off:], noiseTag)
	}
	return noise
}

// churn has the source's client overwrite the ranges after the places from first to 15, and waits until
// the site may have stored them. The data hardly compresses, but does not look encrypted.
func (s *site) churn(first int) (acknowledged bool) {
	source := s.source()
	if !s.write("write", "data", first) || !writable(source.group) {
		return false
	}
	overwrite := func(write func(data []byte, off uint64) error) (err error) {
		for place := first; place < 16 && err == nil; place++ {
			err = write(s.noise(0x3f), uint64(place)*placeSize+blockSize)
		}
		return err
	}
	var err error
	if s.vm != nil {
		err = overwrite(func(data []byte, off uint64) error {
			s.vm.Write("data", data, off)
			return nil
		})
	} else if i := slices.IndexFunc(source.group.Disks, func(d *adminv1.Disk) bool { return d.GetName() == "data" }); i >= 0 {
		err = s.withDisk(source, source.group.Disks[i], func(c *oracle.Client) error {
			return overwrite(func(data []byte, off uint64) error { return c.Write(data, off, false) })
		})
	}
	s.logf("churn from place %d: error %v", first, err)
	time.Sleep(captureInterval)
	s.checkServed(source)
	return err == nil
}
