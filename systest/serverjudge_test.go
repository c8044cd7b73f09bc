package systest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/systest/dbload"
	"github.com/redoubt-dr/redoubt/systest/serverbed"
)

// connect opens a session with PostgreSQL at the server's address.
func (b *serverBed) connect(n serverbed.Network) (db *dbload.Postgres, disconnect func()) {
	b.Helper()
	dir, err := os.MkdirTemp(b.host.Dir, "pg")
	b.must(err)
	socket := filepath.Join(dir, ".s.PGSQL.5432")
	l, err := net.Listen("unix", socket)
	b.must(errors.Join(err, os.Chmod(dir, 0o755), os.Chmod(socket, 0o666)))
	ctx, cancel := context.WithCancel(b.ctx)
	context.AfterFunc(ctx, func() { l.Close() })
	go n.Forward(ctx, l, "5432")
	db = &dbload.Postgres{Run: dir}
	b.await("PostgreSQL", db.Connect)
	return db, cancel
}

// startLoad commits transactions until one fails, or b.stopLoad is called. It returns after the first ten.
// The database must have every transaction that was acknowledged before.
func (b *serverBed) startLoad() {
	b.Helper()
	b.stopLoad()
	b.commits.Cut(b.checkDatabase(b.lan, b.commits.Answered()))
	db, disconnect := b.connect(b.lan)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for b.commits.Do(db.Commit) == nil {
			time.Sleep(200 * time.Millisecond)
		}
	}()
	b.stopLoad = func() { disconnect(); <-done }
	b.awaitCommits()
}

// awaitCommits waits for ten more transactions, and returns the number of the last.
func (b *serverBed) awaitCommits() int {
	b.Helper()
	want := b.commits.Answered() + 10
	b.await("the load", func() error {
		if got := b.commits.Answered(); got < want {
			return fmt.Errorf("it has stopped at transaction %d", got)
		}
		return nil
	})
	return want
}

// checkDatabase checks that an idle database is consistent, and has the transactions up to least. It returns the last one.
func (b *serverBed) checkDatabase(n serverbed.Network, least int) int {
	b.Helper()
	db, disconnect := b.connect(n)
	defer disconnect()
	defer db.Kill()
	last, err := db.CheckRunning("--schema=public")
	if b.must(err); last < least {
		b.Fatalf("the database ends at transaction %d; want at least %d", last, least)
	}
	b.Logf("the database is consistent up to transaction %d; %d were required", last, least)
	return last
}

// serverTime reads the clock that dates the recovery points.
func (b *serverBed) serverTime() time.Time {
	b.Helper()
	return time.Unix(0, b.number("date +%s%N"))
}

// number runs a line that prints one.
func (b *serverBed) number(line string) (n int64) {
	b.Helper()
	out := b.sh(line)
	if _, err := fmt.Sscan(out, &n); err != nil {
		b.Fatalf("%s: %s", line, out)
	}
	return n
}

// newestPoint returns nil if there is none.
func (b *serverBed) newestPoint() *adminv1.Point {
	b.Helper()
	c := b.dialNode()
	defer c.Close()
	r, err := c.ListPoints(b.ctx, &adminv1.ListPointsRequest{Group: serverName, Limit: 1})
	b.must(err)
	return r.Latest
}

// awaitPoint waits for a point that is dated after this call.
func (b *serverBed) awaitPoint() (p *adminv1.Point) {
	b.Helper()
	now := b.serverTime()
	b.await("a new recovery point", func() error {
		if p = b.newestPoint(); !p.GetTime().AsTime().After(now) {
			return fmt.Errorf("the newest is %v; %v", p, b.groupAtSite().GetHealth())
		}
		return nil
	})
	return p
}

func (b *serverBed) groupAtSite() *adminv1.Group {
	b.Helper()
	_, g, err := b.site.Status(b.ctx, b.node)
	b.must(err)
	return g
}

// readsWholeDisk reports whether the server reads more than a quarter of its disk during do.
func (b *serverBed) readsWholeDisk(do func()) bool {
	b.Helper()
	before := b.computer.BytesRead()
	do()
	read := b.computer.BytesRead() - before
	b.Logf("the server has read %d MiB; its disk has %d MiB", read>>20, serverbed.DiskSize>>20)
	return read > serverbed.DiskSize/4
}

// comparePoint compares a new point with the disk's image, in all blocks that are the same before and
// after it. Swap must be zeros, apart from its header.
func (b *serverBed) comparePoint() error {
	b.Helper()
	const block = 4096
	image := func() []byte {
		content, err := os.ReadFile(b.computer.Disk)
		b.must(err)
		clear(content[serverbed.SwapOffset:][block:serverbed.SwapSize])
		return content
	}
	compare := func() error {
		before, p, after := image(), b.awaitPoint(), image()
		point := b.readPoint(p, "sda")
		for off := 0; off < len(before); off += block {
			if want := before[off:][:block]; bytes.Equal(want, after[off:][:block]) && !bytes.Equal(want, point[off:][:block]) {
				return fmt.Errorf("point %s differs from the disk at offset %d", pointPosition(p), off)
			}
		}
		return nil
	}
	if err := compare(); err != nil { // a block may have changed and changed back, whereas a lost write stays lost
		b.Logf("%v; comparing again", err)
		return compare()
	}
	return nil
}

// awaitHealth waits until the site's health names a disk, or no longer does.
func (b *serverBed) awaitHealth(disk string, named bool) {
	b.Helper()
	b.await("the health of "+disk, func() error {
		if reasons := fmt.Sprint(b.groupAtSite().Health.GetReasons()); strings.Contains(reasons, disk) != named {
			return errors.New(reasons)
		}
		return nil
	})
}

// pointsBetween returns the points of one epoch that follow first, up to and including last.
func (b *serverBed) pointsBetween(first, last *adminv1.Point) []*adminv1.Point {
	return slices.DeleteFunc(b.points(), func(p *adminv1.Point) bool {
		return p.Position.Epoch != last.Position.Epoch || p.Position.Lsn <= first.Position.Lsn || p.Position.Lsn > last.Position.Lsn
	})
}
