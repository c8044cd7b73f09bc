package systest

import (
	"os"
	"os/exec"
	"testing"

	"github.com/redoubt-dr/redoubt/demo/site"
)

// restoreShell defines the commands of TestFilesComeBackToTheHost. getfacl judges the permissions.
const restoreShell = `host() { redoubt --socket $HOST "$@"; }; node() { redoubt --socket $NODE "$@"; }
refused() { local want=$1; shift; if "$@" >said 2>&1; then return 1; fi; cat said; grep -q -- "$want" said; }
describe() { (cd $1; find . | sort | xargs getfacl -n; find . -type f | sort | xargs md5sum); }
mountAsPrinted() { sed -n '/^to mount/,/^to unmount/s/^  //p' printed >mount.sh; sed -n '/^to unmount/,/^$/s/^  //p' printed >unmount.sh
	trap 'sh unmount.sh' EXIT; . ./mount.sh >mounted 2>&1; }
unmountAsPrinted() { trap - EXIT; sh -e unmount.sh; rmdir $dir; [ ! -e /run$dir ] || rmdir /run$dir; }
set -x
`

func TestFilesComeBackToTheHost(t *testing.T) {
	if err := site.CanMount(); err != nil {
		t.Skipf("no file system on an NBD export here: %v", err)
	}
	b := newFSBed(t, fileSystem{kind: "ext4", options: "noinit_itable", make: []string{"mkfs.ext4", "-qF"}}, 0)
	b.mountIt()
	n := b.site.Targets[0]
	sh := func(script string) {
		t.Helper()
		c := exec.Command("bash", "-ec", restoreShell+script)
		c.Dir = b.dir
		c.Env = append(os.Environ(), "PATH="+binDir+":/usr/sbin:/sbin:"+os.Getenv("PATH"), "G="+groupName,
			"HOST="+b.site.Source.AdminSocket(), "NODE="+n.AdminSocket(), "ADDR="+n.Addr)
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out[max(0, len(out)-3000):])
		}
	}
	replicate := func(script string) {
		t.Helper()
		sh(script + "\nsync -f fs")
		b.linked(groupName)
	}
	b.linked(groupName)
	replicate(`mkdir -p fs/{hr/2026,etc,moved,deep} outside; echo old | tee fs/{hr/2026/pay,etc/tool,moved/file}; chmod 4755 fs/etc/tool; mknod fs/etc/null c 1 3
		chown -R 1000:1000 fs/hr; chmod -R go= fs/hr; setfacl -Rm u:1001:rwX,d:g:1002:r fs/hr; host bookmark $G first
		(cd fs/deep; mkdir -p $(printf '%0250d/' $(seq 16)))`)
	replicate(`echo new >fs/hr/2026/pay; describe fs/hr >want; sync -f fs; host bookmark $G before`)
	replicate(`rm -r fs/hr fs/moved; ln -s ../outside fs/moved; setfacl -m d:u:1003:rwx fs`)

	// On the host.
	sh(`refused 'files versions' host files get $G fs/hr/2026/pay
		host files versions $G fs/hr/2026/pay | grep deleted
		redoubt __complete --socket $HOST files restore $G --at bookmark:before $PWD/fs/h | grep -x $PWD/fs/hr/
		host files restore $G $PWD/fs/hr/2026/pay; describe fs/hr | diff want -
		echo mine >fs/hr/2026/pay; host files restore $G fs/hr/2026/pay --at bookmark:before
		grep mine fs/hr/2026/pay; grep new fs/hr/2026/pay.restored-*; rm fs/hr/2026/pay.*
		refused 'needs --at' host files restore $G fs/hr --force
		host files restore $G /a/hr --at bookmark:before --force; describe fs/hr | diff want -
		host files get $G fs/etc/tool; grep old tool
		refused 'check the name' host files restore $G fs/typo
		refused 'paths are too long' host files get $G fs/deep`)

	// Ordered by the site.
	sh(`node files restore $G /a/hr/2026 --at bookmark:before; diff <(describe fs/hr/2026) <(describe fs/hr/redoubt-restored-*/2026)
		node files restore $G $PWD/fs/etc/tool; [ $(stat -c %a fs/redoubt-restored-*/tool) = 755 ]
		node files restore $G /a/etc; [ "$(ls fs/redoubt-restored-*/etc)" = tool ]
		[ "$(stat -c %u:%a fs/{,hr/}redoubt-restored-* | uniq)" = 0:700 ]; rm -r fs/redoubt-*
		refused 'only on the host' node files restore $G /a/etc --to outside/etc
		refused 'not found' node files restore $G /a/typo --at latest
		refused 'symbolic link' node files restore $G /a/moved/file; rmdir outside
		mount -t tmpfs none fs/etc; trap 'umount fs/etc' EXIT
		refused 'another file system' node files restore $G /a/etc/tool; [ ! -e fs/redoubt-* ]`)

	b.must(b.site.Issue(b.ctx, "source", "other", b.dir+"/other"))
	sh(`for verb in ls versions; do refused 'a host may read only' redoubt --server $ADDR --identity other files $verb $G /a/etc/tool; done
		for who in other s1; do until node events --json | grep source/$who; do [ $SECONDS -lt 60 ]; sleep .3; done; done
		node failover test $G --at bookmark:before >printed; mountAsPrinted; grep new $dir/hr/2026/pay; unmountAsPrinted; node failover cleanup $G`)

	// A failover loses a file, which then is only in a branch.
	replicate(`host bookmark $G last`)
	sh(`host group pause $G; echo lost >fs/lost`)
	b.unmount()
	b.detach()
	sh(`refused 'not mounted.*' host files restore $G /a/etc/tool; grep -- --to said; host files restore $G /a/etc/tool --to copy; grep old copy`)
	b.must(b.site.Source.Stop(patience))
	sh(`node failover unplanned $G >printed; mountAsPrinted; grep old $dir/etc/tool; [ ! -e $dir/lost ]; unmountAsPrinted; node failover commit $G`)
	b.must(b.site.Source.Start())
	b.serving()
	sh(`refused 'failed over' host files ls $G /a; node reverse $G --wait
		node files get $G /a/lost --branch $(node branch list $G | grep -om1 '^[0-9]*-after-[0-9]*'); grep lost lost
		until node export list | awk '/test/ {exit 1}'; do [ $SECONDS -lt 60 ]; sleep .1; done`)
}
