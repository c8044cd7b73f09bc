package source

import (
	"bytes"
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

func TestOneHostMixesKinds(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.stop()
		served := nbdConfig(b.T, "").Groups[0]
		served.Name = "served"
		b.cfg.Tenant, b.cfg.Groups[0].Machine = nil, b.vm // the host has no hypervisor of its own
		b.cfg.Groups = append(b.cfg.Groups, served)
		host, captured := openOne(b.T, b.cfg)
		plain := host.Groups()[1]
		b.group = captured
		b.must(plain.writer().begin(&ship.Ask{Op: ship.AskPause}, false)) // the site keeps only one group
		b.run(host)

		b.write("vda", 0, 4096)
		b.settle()

		volume, _ := plain.disks.Volume("d1")
		data, got := bytes.Repeat([]byte{7}, 4096), make([]byte, 4096)
		b.must(plain.disks.WriteIf(b.Context(), volume.Disk().ID, data, 0, func() error { return nil }))
		b.must(volume.ReadAt(got, 0))
		if !bytes.Equal(got, data) {
			b.Error("the served disk lacks its write")
		}
		for g, cuts := range map[*Group]bool{captured: true, plain: false} {
			_, err := g.Grow(b.Context(), g.Disks()[0].Name, GrowOptions{})
			for what, is := range map[string]bool{
				"Captured":             g.Captured(),
				"has a capture status": g.Status().Capture != nil,
				"announces cuts":       g.contact.hello().Cuts,
				"has no NBD export":    len(g.exports.server.Exports()) == 0,
				"refuses to grow":      errors.Is(err, redoubt.ErrState),
			} {
				if is != cuts {
					b.Errorf("group %s: %s is %v", g.cfg.Name, what, is)
				}
			}
		}
	})
}
