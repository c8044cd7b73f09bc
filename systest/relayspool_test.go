package systest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/lan"
)

// One host is the relay of both. Damage to a spool costs nothing while the journal has its writes,
// and a gap when they were entrusted.
func TestRelayBesideASourceWithADamagedSpool(t *testing.T) {
	f := layOffice(t, smallJournal("track"), 2)
	beside := f.hosts[1]
	relay := beside.site.Source
	f.must(errors.Join(f.site.UseRelays(relay), beside.site.UseRelays(relay)))
	beside.reconfigure("\nsource:", fmt.Sprintf("\nrelay: {targets: [%q], room: 64MiB}\nsource:", f.site.Targets[0].Addr))
	f.route(1, true)
	f.open()
	f.shipsTo(relay)
	beside.shipsTo(relay)
	first, besideFirst := f.safe(), beside.safe()

	f.wan.Set(lan.Way{Cut: true})
	beside.change(10)
	f.damageSpool(relay, f.spoolMore(relay))
	f.wan.Set(lan.Way{})
	f.unbroken(first.LSN, 3)
	beside.unbroken(besideFirst.LSN, 1)

	last := f.head()
	f.wan.Set(lan.Way{Cut: true})
	relay.Kill() // no socket shall hold the deltas
	f.must(relay.Start())
	entrusted := f.spoolMore(relay)
	f.outgrowJournal(relay)
	f.damageSpool(relay, entrusted)
	f.wan.Set(lan.Way{})
	f.afterGap()
	f.gapOnly(f.site.Targets[0], last)
}

// spoolMore writes 3 MiB, and returns the file of the spool in which they end.
func (b *bed) spoolMore(relay *site.Node) string {
	b.Helper()
	b.bulk(12)
	b.deposited(relay)
	files, err := filepath.Glob(filepath.Join(relay.Dir, "data", "relay", "*+"+b.site.Group+"+*", "*.spool"))
	b.must(err)
	return files[len(files)-1]
}

// damageSpool changes a file's first delta, while the relay does not run.
func (b *bed) damageSpool(relay *site.Node, file string) {
	b.Helper()
	b.must(relay.Stop(time.Minute))
	_, err := b.site.Run(b.ctx, "spool", "verify", filepath.Dir(file))
	b.must(err)
	content, err := os.ReadFile(file)
	b.must(err)
	content[64<<10]++
	b.must(os.WriteFile(file, content, 0o600))
	if out, err := b.site.Run(b.ctx, "spool", "verify", filepath.Dir(file)); err == nil {
		b.Fatalf("no damage is found: %s", out)
	}
	b.must(relay.Start())
}
