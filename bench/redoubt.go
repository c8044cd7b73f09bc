package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt/demo/site"
)

// journalMax is the journal that a job can fill. Without replication nothing
// of it is trimmed, and with it the sender may fall behind.
func (o options) journalMax(j job) int64 {
	const least = 256 << 20
	switch {
	case j.shape == shapeCrash:
		return max(least, 2*o.long)
	case j.shape != "":
		return max(least, o.long)
	case j.disk == diskLong:
		return least + o.long + o.long/8
	}
	seconds := o.seconds
	if o.replicate {
		seconds += o.rpoSeconds / 2
	}
	return least + j.journal<<20*int64(seconds)
}

// startRedoubt serves a protected disk. Without replication the targets are
// never started.
func startRedoubt(ctx context.Context, o options, j job, replicate bool) (*target, error) {
	dir, img, err := workplace(o, j.disk)
	if err != nil {
		return nil, err
	}
	journal := ""
	if o.journalDir != "" {
		if journal, err = os.MkdirTemp(o.journalDir, "j"); err != nil {
			return nil, err
		}
	}
	clean := func() error {
		if journal != "" {
			return errors.Join(os.RemoveAll(journal), os.RemoveAll(dir))
		}
		return os.RemoveAll(dir)
	}
	p, err := newProtected(ctx, o, img, site.Options{JournalMax: fmt.Sprintf("%dMiB", o.journalMax(j)>>20), JournalDir: journal,
		Preallocate: true, Unencrypted: o.unencrypted})
	if err != nil {
		return nil, errors.Join(err, clean())
	}
	t := &target{stop: func() error { return errors.Join(stopSource(p.Site), p.remove(), clean()) }}
	if err := p.start(ctx, replicate); err != nil {
		return nil, errors.Join(err, t.stop())
	}
	t.engine = nbdEngine(p.disk.Socket, p.disk.Export)
	t.crash = func(ctx context.Context) (*restart, error) { return crash(ctx, p.Site) }
	if replicate {
		t.replicated = p
		// Otherwise each short measurement would coincide with the first burst of the background
		// verification, and with none of its pauses. bench/proof measures that verification.
		if err := p.Call(ctx, p.Source, nil, "verify", groupName); err != nil {
			return nil, errors.Join(err, t.stop())
		}
	}
	return t, nil
}

// stopSource stops the source cleanly, so that its image is complete.
func stopSource(s *site.Site) error {
	var err error
	if s.Source.Alive() {
		err = s.Source.Stop(time.Minute)
	}
	if err != nil {
		return fmt.Errorf("%w; log of %s:\n%s", err, filepath.Base(s.Source.Dir), s.Source.LogTail(10))
	}
	return nil
}
