package systest

import (
	"bytes"
	"crypto/md5"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/base/loopback"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
	"github.com/redoubt-dr/redoubt/systest/dbload"
	"github.com/redoubt-dr/redoubt/systest/guest"
	"github.com/redoubt-dr/redoubt/systest/lan"
)

// A guest with ext4 and PostgreSQL runs under pgbench at the secondary site, on a node that has no room
// for a copy of its disk. The site's network fails for 20 seconds. The guest sees only a pause, and
// after a power cut its database has every transaction that pgbench was told of.
//
// Only the database server is emulated. The database is created and checked on this computer.
func TestDatabaseGuestOutlastsANetworkOutage(t *testing.T) {
	db := &dbload.Postgres{}
	if err := db.Can(); err != nil {
		t.Skipf("no PostgreSQL: %v", err)
	}
	o := site.Options{SiteFlush: true}
	network := newLAN(t, &o, 9000, 0)
	b := &outageBed{guestBed: &guestBed{bed: layBed(t, o, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: 128 << 20})}, db: db}
	coldSum := b.createDisk()
	b.limitExports(512)
	b.start()
	b.copied()
	b.site.Source.Kill()
	p := &productionBed{abroad: &abroad{bed: b.bed, prod: b.site.Targets[0]}}
	b.must(b.site.Call(b.ctx, p.prod, nil, "failover", "unplanned", groupName))
	b.must(b.site.Call(b.ctx, p.prod, nil, "failover", "commit", groupName))
	p.awaitStandby()
	x := p.served(p.prod)
	b.bootDatabase(fmt.Sprintf("driver=nbd,server.type=unix,server.path=%s,export=%s", x.Socket, x.Export))

	stopWriters, stopReaders := b.pgbench("--builtin=tpcb-like"), b.pgbench("--builtin=select-only")
	b.awaitTransactions()
	h := b.hydration(p.prod)
	if h.DoneBytes > h.TotalBytes/2 {
		t.Fatalf("less than half of the disk is only in the history: %v", h)
	}
	t.Logf("%d of %d MiB are only in the history", (h.TotalBytes-h.DoneBytes)>>20, h.TotalBytes>>20)

	// The guest's reads may queue behind a flush on its connection, and then never meet the outage.
	// So a second client reads as well.
	reader, read := p.connect(p.prod), make(chan error, 1)
	for i := range b.site.Targets {
		for k := range i {
			network.Both(1+i, 1+k, lan.Way{Cut: true})
		}
	}
	go func() {
		var err error
		for off, buf := uint64(0), make([]byte, 4<<20); off < reader.Size() && err == nil; off += uint64(len(buf)) {
			err = reader.ReadAt(buf, off)
		}
		read <- err
	}()
	b.guest("(md5sum </mnt/cold >/tmp/sum.new 2>&1; mv /tmp/sum.new /tmp/sum) </dev/null >/dev/null 2>&1 &")
	time.Sleep(20 * time.Second)
	b.noIOErrors()
	inFlight := strings.Fields(b.guest("test ! -e /tmp/sum && cat /sys/block/vda/inflight"))
	if t.Logf("%s reads and %s writes are waiting", inFlight[0], inFlight[1]); inFlight[0] == "0" {
		t.Error("the outage has made no read wait")
	}
	if _, g, err := b.site.Status(b.ctx, p.prod); err != nil || !hasReason(g, "data-unreachable") {
		t.Errorf("health does not report requests that wait for other nodes: %v, %v", g.GetHealth(), err)
	}
	network.Heal()

	healed := time.Now()
	b.awaitTransactions()
	t.Logf("the database was working %v after the network returned", time.Since(healed).Round(100*time.Millisecond))
	if got := b.guest("until [ -e /tmp/sum ]; do sleep 0.5; done; cat /tmp/sum"); !strings.HasPrefix(got, coldSum) {
		t.Errorf("the file that was read during the outage has the sum %s, want %s", got, coldSum)
	}
	if err := <-read; err != nil {
		t.Errorf("the second client cannot read the disk: %v", err)
	}
	stopReaders()
	confirmed := stopWriters()
	if log := b.guest("cat /tmp/postgres.log; dmesg"); regexp.MustCompile(`ERROR|FATAL:  could|PANIC|EXT4-fs (error|warning)`).MatchString(log) {
		t.Errorf("the guest has logged errors:\n%s", log)
	}
	b.powerCut()
	b.checkDisk("nbd+unix:///"+x.Export+"?socket="+x.Socket, confirmed)
}

// outageBed is a site and a guest whose disk has a PostgreSQL database.
type outageBed struct {
	*guestBed
	db *dbload.Postgres // on this computer
}

// createDisk puts ext4 on disk a, with pgbench's database and the file "cold", whose MD5 sum it returns.
func (b *outageBed) createDisk() string {
	tree := filepath.Join(b.dir, "tree")
	b.must(errors.Join(os.Chmod(b.dir, 0o755), os.Mkdir(tree, 0o755)))
	b.db.Dir, b.db.Run = filepath.Join(tree, "db"), filepath.Join(b.dir, "db.run")
	b.Cleanup(b.db.Kill)
	b.must(b.db.Create())
	tool(b.bed, "pgbench", "-h", b.db.Run, "-U", "judge", "--initialize", "--init-steps=dtGvp", "--scale=3", "postgres")
	b.must(b.db.Close())
	cold := make([]byte, 8<<20)
	_, _ = rand.NewChaCha8(seedKey(b.seed)).Read(cold) // It cannot fail.
	b.must(os.WriteFile(filepath.Join(tree, "cold"), cold, 0o644))
	b.must(os.WriteFile(filepath.Join(b.db.Dir, "pg_hba.conf"), []byte("local all all trust\nhost all all "+guest.Host+"/32 trust\n"), 0o600))
	b.must(os.WriteFile(filepath.Join(b.db.Dir, "postgresql.auto.conf"), []byte("jit=off\nautovacuum=off\ntimezone=GMT\nlog_timezone=GMT\n"), 0o600))
	tool(b.bed, "mke2fs", "-q", "-F", "-t", "ext4", "-b", "4096", "-m", "0", "-N", "4096", "-J", "size=4", "-E", "lazy_itable_init=0", "-d", tree, filepath.Join(b.dir, "a"))
	return fmt.Sprintf("%x", md5.Sum(cold))
}

// bootDatabase starts the guest with this computer's PostgreSQL server, which then listens on b.port.
// QEMU passes each error of the drive on to the guest.
func (b *outageBed) bootDatabase(drive string) {
	servers, err := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	b.must(err)
	server := servers[len(servers)-1]
	libraries, err := exec.CommandContext(b.ctx, "ldd", server).Output()
	b.must(err)
	zones, err := filepath.Glob("/usr/share/postgresql/*/timezonesets/Default")
	b.must(err)
	files := map[string]string{}
	for _, path := range append(append(regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1), zones...), server, "/etc/passwd", "/etc/group") {
		files[path[1:]] = path
	}
	port, err := loopback.LocalhostPort()
	b.must(err)
	b.port = strconv.Itoa(port)
	b.adopt(guest.BootOnline(b.patient(), b.dir, guest.Contents{Modules: []string{"virtio_blk", "crc32c_generic", "ext4"}, Files: files},
		",hostfwd=tcp:127.0.0.1:"+b.port+"-:5432", "-drive", "if=virtio,werror=report,rerror=report,"+drive))
	b.guest(fmt.Sprintf("mkdir -p %s/../lib /dev/shm && chmod 1777 /dev/shm && mount -t ext4 -o noatime /dev/vda /mnt", filepath.Dir(server)))
	b.guest(fmt.Sprintf("su -s /bin/sh postgres -c '%s -D /mnt/db -h 10.0.2.15 -k /tmp' </dev/null >/tmp/postgres.log 2>&1 & "+
		"until grep -q 'ready to accept' /tmp/postgres.log; do kill -0 $! || { cat /tmp/postgres.log; exit 1; }; sleep 0.5; done", server))
}

// pgbench runs two clients against the guest. stop returns how many transactions were confirmed.
func (b *outageBed) pgbench(script string) (stop func() int) {
	cmd := exec.CommandContext(b.ctx, "pgbench", "-h", "127.0.0.1", "-p", b.port, "-U", "judge", "--no-vacuum", "--client=2", "--rate=10", "--time=3600", script, "postgres")
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	b.must(cmd.Start())
	return func() (confirmed int) {
		b.Helper()
		// The signal makes pgbench end as if its time were up.
		if err := errors.Join(cmd.Process.Signal(syscall.SIGALRM), cmd.Wait()); err != nil {
			b.Fatalf("pgbench %s: %v\n%s", script, err, &out)
		}
		_, count, _ := strings.Cut(out.String(), "transactions actually processed: ")
		_, err := fmt.Sscan(count, &confirmed)
		b.must(err)
		return confirmed
	}
}

func (b *outageBed) query(sql string, server ...string) (n int) {
	b.Helper()
	out, err := exec.CommandContext(b.patient(), "psql", append(server, "-X", "-A", "-t", "-U", "judge", "-c", sql, "postgres")...).CombinedOutput()
	if err == nil {
		_, err = fmt.Sscan(string(out), &n)
	}
	if err != nil {
		b.Fatalf("%s: %v: %s\n%s", sql, err, out, b.vm.Console())
	}
	return n
}

// awaitTransactions waits until the guest has committed twenty more transactions.
func (b *outageBed) awaitTransactions() {
	b.Helper()
	count := func() int { return b.query("SELECT count(*) FROM pgbench_history", "-h", "127.0.0.1", "-p", b.port) }
	for goal, ctx := count()+20, b.patient(); count() < goal; time.Sleep(time.Second) {
		if ctx.Err() != nil {
			b.Fatalf("the database commits nothing:\n%s", b.guest("cat /tmp/postgres.log; dmesg | tail -n 30"))
		}
	}
}

// checkDisk recovers a copy of the disk on this computer, and runs the checks of ext4 and PostgreSQL.
func (b *outageBed) checkDisk(uri string, confirmed int) {
	image, mount := filepath.Join(b.dir, "copy"), filepath.Join(b.dir, "mnt")
	tool(b.bed, "nbdcopy", uri, image)
	b.must(errors.Join(site.CheckExt4(b.ctx, image), os.Mkdir(mount, 0o755)))
	tool(b.bed, "mount", "-o", "loop", image, mount)
	b.Cleanup(func() {
		b.db.Kill()
		b.must(syscall.Unmount(mount, syscall.MNT_DETACH))
	})
	b.db.Dir = filepath.Join(mount, "db")
	b.must(os.Remove(filepath.Join(b.db.Dir, "postmaster.pid"))) // Its process number is the guest's.
	b.must(b.db.Open())
	if got := b.query("SELECT count(*) FROM pgbench_history", "-h", b.db.Run); got != confirmed {
		b.Errorf("pgbench had %d transactions confirmed, but the database has %d", confirmed, got)
	}
	for _, balances := range []string{"abalance) FROM pgbench_accounts", "tbalance) FROM pgbench_tellers", "bbalance) FROM pgbench_branches"} {
		if off := b.query("SELECT (SELECT sum(delta) FROM pgbench_history) - sum("+balances, "-h", b.db.Run); off != 0 {
			b.Errorf("sum(%s differs from the history of transactions by %d", balances, off)
		}
	}
	_, err := b.db.Check()
	b.must(err)
	b.Logf("the database has all %d transactions", confirmed)
}
