package source

import "github.com/redoubt-dr/redoubt/internal/capture"

// heedInterference acts on what other programs have done to the images of the running machine.
// Cuts go on, because they may be the only lasting copy of its writes. The caller holds turn.
func (c *capturer) heedInterference() {
	watcher, ok := c.tenant().(capture.Watcher)
	if !ok {
		return
	}
	found := watcher.Interference()
	err := found.Unwatched
	switch {
	case found.Replaced != "":
		err = c.verify.noteDamage("image " + found.Replaced + " was deleted, moved or replaced while the VM ran, so its next start will lack the later writes; " +
			"before you stop the VM, move the image back or save the disk with virsh blockcopy")
	case found.Written:
		c.log.Info("another program has opened an image of the running VM for writing; the disks will be verified")
		err = c.verify.hurry()
	}
	if err != nil {
		c.complain("cannot keep track of changes that other programs make to the VM's images", "err", err)
	}
}
