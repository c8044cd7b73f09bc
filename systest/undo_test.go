package systest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/demo/site"
)

// undoShell defines the commands of these tests. The disk is called "a".
const undoShell = `at() { redoubt --socket $PWD/$1/run/admin.sock "${@:2}"; }; host() { at s1 "$@"; }; node() { at t1 "$@"; }
await() { local end=$((SECONDS+${2:-60})); until eval "$1"; do [ $SECONDS -lt $end ]; sleep .2; done; }
exits() { local code=0; "${@:3}" >said 2>&1 || code=$?; cat said; [ $code = $1 ] && grep -q -- "$2" said; }
lacks() { ! grep -i -- "$@"; }
uri() { if [ $1 = s1 ]; then echo "nbd+unix:///a?socket=$PWD/s1/run/g.sock"; else echo "nbd+unix:///a?socket=$PWD/$1/run/export/g.sock"; fi; }
attach() { mkdir -p fuse fs; nbdfuse fuse/disk "$(uri $1)" >/dev/null 2>&1 & await '[ -e fuse/disk ]'; mount -o loop,commit=300 fuse/disk fs; }
detach() { await 'umount fs'; umount -l fuse; await '! pgrep -f "^nbdfuse .*$PWD"'; }
field() { sed -n "s/^$1: *\([^ ,]*\).*/\1/p" said; }
set -x
`

// undoBed is a site with one ext4 disk, which shell scripts operate.
type undoBed struct{ *bed }

func newUndoBed(t *testing.T, size, checks string) undoBed {
	if err := site.CanMount(); err != nil {
		t.Skipf("no file system on an NBD export here: %v", err)
	}
	b := undoBed{&bed{T: t, ctx: accepting(t)}}
	var err error
	b.dir, err = os.MkdirTemp("", "undo")
	b.must(err)
	t.Cleanup(func() { _ = os.RemoveAll(b.dir) })
	tool(b.bed, "mke2fs", "-q", "-t", "ext4", "-E", "lazy_itable_init=0", b.dir+"/a", size)
	b.site, err = site.New(b.ctx, site.Options{BinDir: binDir, Dir: b.dir, Group: groupName, JournalMax: "512MiB", Segment: "4MiB",
		Checks: checks, CheckTime: "2m", Disks: []site.Disk{{Name: "a", Path: b.dir + "/a"}}})
	b.must(err)
	t.Cleanup(b.end)
	t.Cleanup(func() { _ = exec.Command("umount", "-l", b.dir+"/fs", b.dir+"/fuse").Run() })
	b.start()
	b.linked(groupName)
	return b
}

func (b undoBed) sh(script string) string {
	b.Helper()
	c := exec.Command("bash", "-ec", undoShell+script)
	c.Dir, c.Env = b.dir, append(os.Environ(), "PATH="+binDir+":/usr/sbin:/sbin:"+os.Getenv("PATH"))
	out, err := c.CombinedOutput()
	if err != nil {
		b.Fatalf("%v\n%s", err, out[max(0, len(out)-4000):])
	}
	return string(out)
}

// F1 and B2 for files that were closed but not synced.
func TestMovesFlushMountedFileSystems(t *testing.T) {
	b := newUndoBed(t, "64M", "")
	b.sh(`attach s1`)
	asked := terminal{bed: b.bed, node: b.site.Targets[0], columns: 200}.run("no\n", "sh", "-c", "redoubt failover planned g; [ $? = 4 ]")
	if !strings.Contains(asked, "is mounted at "+b.dir+"/fs") || !strings.Contains(asked, "Type yes") {
		t.Errorf("on a terminal:\n%s", asked)
	}
	b.sh(`echo letter >fs/letter; exits 0 'is mounted at' node failover planned g --yes
		lacks 'could not be flushed' said; exits 0 'lost: *0 writes, 0 B$' node failover receipt g; detach
		attach t2; grep letter fs/letter; node failover commit g; echo reply >fs/reply`)

	// The mount is a client of t2, which forwards it to t1.
	asked = terminal{bed: b.bed, node: b.site.Targets[2], columns: 200}.run("yes\n", filepath.Join(binDir, "redoubt"), "failback", "g", "--all-steps")
	if !strings.Contains(asked, "/fs on node t2") || !strings.Contains(asked, "Type yes") || strings.Contains(asked, "could not be flushed") {
		t.Errorf("on a terminal:\n%s", asked)
	}
	b.sh(`detach; attach s1; grep reply fs/reply; detach; [ -z "$(find . -name 'frozen-*')" ]`)

	// A cancelled failover leaves the disks writable.
	b.sh(`node failover planned g; node failover cancel g; attach s1; touch fs/writable; detach`)

	// Nothing can flush the cache of QEMU's own tools.
	b.sh(`hold() { sleep 100 | qemu-io -f raw "$(uri $1)" >/dev/null 2>&1 & await "at $1 export list g --json | grep -q qemu-io"; }
		exec 3>&1 2>&3; trap 'pkill -P $$ || true' EXIT
		hold s1 2>/dev/null; exits 0 'could not be flushed.*qemu-io' node failover planned g --yes; pkill -P $$
		exits 0 'not flushed: *qemu-io' node failover receipt g; grep 'lost: .*caches' said
		await "host failover receipt g | grep 'not flushed: *qemu-io'"
		hold t1 2>/dev/null; exits 0 'could not be flushed.*qemu-io' node failback g --all-steps --yes
		exits 0 'not flushed: *qemu-io.*; qemu-io' node failover receipt g`)
}

func TestRestoreSeesWhatTheHostHasWritten(t *testing.T) {
	b := newUndoBed(t, "64M", "")
	b.sh(`attach s1; node link set wan 2MiB; sleep 1
		head -c 3M /dev/urandom >fs/ahead; echo new >fs/report; sync -f fs; rm fs/report
		host files restore g fs/report >said 2>&1; lacks warning said; grep new fs/report

		: >fs/report; sync -f fs; sleep .3; echo overwritten >fs/report; sync -f fs
		exits 0 'to get the previous one (4 B' host files restore g fs/report; rm fs/report.restored-*
		host $(sed -n 's/.*run: redoubt //p' said) --force; grep new fs/report

		mkdir -m 700 fs/hr; echo pay >fs/hr/pay; sync -f fs; sleep .3; rm -r fs/hr; mkdir -m 755 fs/hr
		exits 0 'hr" is open to more people' host files restore g fs/hr/pay

		echo intact | dd of=fs/table conv=fsync; sleep .3; echo broken | dd of=fs/table conv=notrunc; sync fs/table -d; sleep .3; sync -f fs
		host files restore g fs/table 2>said; host $(sed -n 's/.*run: redoubt //p' said) --force; grep intact fs/table

		ln -s table fs/link; sync -f fs; exits 0 'symbolic link to "table"' host files versions g fs/link
		exits 0 ' hr/pay$' host files find g fs PAY; exits 2 'not a directory' host files find g fs/table x

		mkdir -p fs/mail/{1,2}; touch fs/mail/{1,2}/a; sync -f fs; rm -r fs/mail/1; sync -f fs; rm -r fs/mail/2; sync -f fs
		exits 0 'was emptied' host files restore g fs/mail
		host files restore g fs/mail --force $(grep -om1 -- '--at [0-9:]*$' said); ls fs/mail/{1,2}/a

		echo unsynced >fs/draft; echo >fs/other; sync fs/other; host bookmark g draft; rm fs/draft
		await 'host files ls g fs/draft --at bookmark:draft >said 2>&1'; grep ' 9 B ' said || grep 'may not have been synced' said
		head -c 2M /dev/urandom >fs/ahead; echo final >fs/draft; sync -f fs; host bookmark g draft
		host files cat g fs/draft --at bookmark:draft | grep final

		host group pause g; echo brief >fs/brief; echo last >fs/table; sync -f fs; rm fs/brief fs/table; sync -f fs; host group resume g
		await 'host status g | grep -w Protected'; sleep 1; host files versions g fs/brief | grep created
		host files restore g fs/brief; host files restore g fs/table; grep brief fs/brief; grep last fs/table

		host group pause g; await 'host status g | grep Paused'; echo edited >fs/report; sync -f fs; rm fs/report
		exits 0 'replication is paused, so the result may lack.* ago' host files restore g fs/report
		exits 0 'replication is paused' node files restore g /a/report; exits 0 'replication is paused' node files get g /a/report
		detach
		exits 4 'not mounted' node files restore g /a/report; lacks 'while trying to.*while trying to' said`)
}

// markScript passes if the first byte of the disk is not "X", and cannot judge "?".
const markScript = `case $(qemu-io -f raw -r -c 'read -v 0 1' "$REDOUBT_DISK_1_URI" | head -1) in *X) echo marked; exit 1 ;; *3f*) exit 75 ;; *:*) ;; *) exit 2 ;; esac`

func TestBisect(t *testing.T) {
	b := newUndoBed(t, "8M", scripts(t, map[string]string{"mark": markScript, "never": "echo no such table; exit 1", "unable": "exit 75", "hangs": "sleep 100"}))
	const commands = `mark() { qemu-io -f raw -c "write -P $2 0 512" "$(uri $1)" >/dev/null; }
		fill() { qemu-img bench -w -f raw -c $2 -o 1M -s 4k "$(uri $1)" >/dev/null; }
		lsn() { at $1 status g --json | python3 -c 'import json,sys; h=json.load(sys.stdin)["groups"][0]["head"]; print(h["epoch"]+":"+h["lsn"])'; }
		stored() { await "[ \$(lsn t1) = $(lsn s1) ] && node points g | grep -q $(lsn s1)"; }
		finds() { exits 0 "redoubt rollback g --at $1\$" node check bisect g --script mark "${@:2}"; }
		`
	b.sh(commands + `fill s1 20; host bookmark g first; fill s1 100
		exits 4 'passes the check, so there is nothing to undo' node check bisect g --script mark
		exits 3 'no good recovery point.*' node check bisect g --script never; grep 'hint:.*no such table' said
		exits 3 'was given as good, but fails' node check bisect g --script never --good bookmark:first
		exits 1 'could not judge any' node check bisect g --script unable
		exits 3 'typo' node check bisect g --script typo

		node failover planned g; fill t1 70; sleep 1; lsn t1 >good; mark t1 88; fill t1 50; node failback g --all-steps; fill s1 200; stored
		finds $(cat good); [ "$(field 'first bad point')" = 2:$(($(cut -d: -f2 good)+1)) ]; node retention show g | grep $(field 'pinned as')
		finds $(cat good) --good bookmark:first --node t2; [ $(field runs) -le 11 ]
		exits 2 'does not come before' node check bisect g --script mark --good latest --bad bookmark:first
		[ $(node check list g | wc -l) -le 1 ]

		exits 124 'the search has ended' timeout -s INT 2 redoubt --socket t1/run/admin.sock check bisect g --script hangs
		await '! node export list | grep test- && [ -z "$(ls t1/data/checks)" ] && ! node retention show g | grep test-'

		node rollback g --at $(cat good); await 'node events --object g --kind job >log; grep "rollback.*done" log'
		[ $(grep -c rollback log) = 2 ]; lacks unplanned log; [ $(grep -c 'failback.*done' log) = 1 ]
		finds $(cat good) --bad 3:$(($(cut -d: -f2 good)+100))
		echo '{version: 1, name: drill, stages: [{name: all, groups: [{name: g}]}]}' >plan.yaml; node plan put plan.yaml
		node plan test drill >said 2>&1; lacks 'better match' said; node plan cleanup drill/1; await 'node report | grep "^Tested: 1 of 1"'`)

	b.site.Targets[2].Kill()
	b.sh(commands + `fill s1 30; lsn s1 >good; mark s1 63; fill s1 40; mark s1 88; fill s1 30; stored
		finds $(cat good); [ $(field 'not judged') = 41 ]`)

	b.must(b.site.Targets[2].Start())
	b.sh(commands + `mark s1 0; fill s1 30; host bookmark g kept; lsn s1 >good; stored; node retention pin g kept bookmark:kept
		fill s1 30; lsn s1 >pruned; mark s1 88; fill s1 30; sleep 3; fill s1 1; stored; node retention set g every=1s --yes
		# A pruning pass comes once a minute, and keeps any point that is open, so the wait must not open one.
		await "fill s1 1; node points g -n 10000 >list && ! grep -qw $(lsn s1) list" 180
		exits 3 'point' node export g/a --at $(cat pruned) --force --to copy; finds $(cat good) --good bookmark:kept`)
}

// A table is dropped at a random moment under pgbench, and the runbook brings it back.
func TestBisectFindsADroppedTable(t *testing.T) {
	bin, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	if bin == nil {
		t.Skip("PostgreSQL is not installed")
	}
	example, err := os.ReadFile("../packaging/checks/postgres")
	checks := scripts(t, map[string]string{"orders": string(example)})
	b := newUndoBed(t, "1G", checks)
	b.must(err)
	b.must(os.WriteFile(checks+"/orders.sql", []byte("\\connect shop\nSELECT count(*) > 0 FROM orders;\n"), 0o644))
	commands := fmt.Sprintf(`PATH=%s:$PATH WRITES=%d; export PGHOST=$PWD/socket PGUSER=postgres PGDATABASE=shop
		pg() { setpriv --reuid postgres --regid postgres --clear-groups "$@"; }
		start() { pg pg_ctl -D fs/pg -l socket/log -o "-k $PGHOST -h ''" start >/dev/null; trap stop EXIT; }
		stop() { trap - EXIT; pg pg_ctl -D fs/pg stop; }
		head() { host status g --json | python3 -c 'import json,sys; print(json.load(sys.stdin)["groups"][0]["head"]["lsn"])'; }
		`, bin[len(bin)-1], sized(50000, 5000))
	out := b.sh(commands + `chmod 711 .; attach s1; install -d -o postgres fs/pg socket archive; pg initdb -N fs/pg >/dev/null
		echo "archive_mode = on
			archive_command = 'cp %p $PWD/archive/%f'
			checkpoint_timeout = 30s" >>fs/pg/postgresql.auto.conf
		start; createdb; pgbench -iq; psql -c 'CREATE TABLE orders AS SELECT generate_series(1, 1000)' -c CHECKPOINT; sync -f fs
		host bookmark g before; first=$(head); drop=$((first + (RANDOM*32768 + RANDOM) % (WRITES*8/10) + WRITES/10))
		pgbench -n -c 2 -T 3600 >/dev/null 2>&1 & load=$!
		set +x; until [ $(head) -ge $drop ]; do kill -0 $load; sleep .1; done
		psql -At -c 'SELECT count(*) FROM pgbench_history' -c 'DROP TABLE orders' | sed 1q >confirmed
		until [ $(head) -ge $((first+WRITES)) ]; do kill -0 $load; sleep .1; done; set -x
		kill $load; stop; detach; rm -f archive/*; echo "result: $(($(head)-first)) writes"

		exits 0 'last good point' node check bisect g --script orders --good bookmark:before
		good=$(field 'last good point') runs=$(field runs); [ $runs -le 20 ]; echo "result: $runs runs"
		[ -z "$(ls archive)" ]; lacks "$PWD/t1/data/checks" /proc/mounts
		exits 7 'relation "orders" does not exist' node check run g --script orders --no-hash --at 1:$((${good#1:}+1))
		node rollback g --at $good; attach s1; start
		[ $(psql -Atc 'SELECT count(*) FROM orders') = 1000 ]
		kept=$(psql -Atc 'SELECT count(*) FROM pgbench_history'); [ $kept -ge $(cat confirmed) ]
		[ $(psql -Atc 'SELECT (SELECT sum(abalance) FROM pgbench_accounts) = sum(delta) FROM pgbench_history') = t ]
		echo "result: $kept transactions kept, $(cat confirmed) confirmed before the drop"; stop; detach`)
	for line := range strings.Lines(out) {
		if strings.HasPrefix(line, "result: ") {
			t.Log(strings.TrimSpace(line))
		}
	}
}
