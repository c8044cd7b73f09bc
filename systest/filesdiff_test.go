package systest

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt/demo/site"
)

// diffShell defines the commands of TestFilesDiff. "exits CODE COMMAND" keeps the output in out and err.
const diffShell = `host() { redoubt --socket $HOST files diff $G "$@"; }; node() { redoubt --socket $NODE files diff $G "$@"; }
exits() { local want=$1 code=0; shift; "$@" >out 2>err || code=$?; cat out err; [ $code = $want ]; }
umask 022; set -x
`

func TestFilesDiff(t *testing.T) {
	if err := site.CanMount(); err != nil {
		t.Skipf("no file system on an NBD export here: %v", err)
	}
	b := newFSBed(t, fileSystem{kind: "ext4", options: "noinit_itable", make: []string{"mkfs.ext4", "-qF"}}, 0)
	b.mountIt()
	b.linked(groupName)
	sh := func(script string) {
		t.Helper()
		c := exec.Command("bash", "-ec", diffShell+script)
		c.Dir = b.dir
		c.Env = append(os.Environ(), "PATH="+binDir+":/usr/sbin:/sbin:"+os.Getenv("PATH"), "G="+groupName,
			"HOST="+b.site.Source.AdminSocket(), "NODE="+b.site.Targets[0].AdminSocket())
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out[max(0, len(out)-3000):])
		}
	}
	// A state must last to count as a version.
	save := func(bookmark, script string) {
		t.Helper()
		sh("mkdir -p fs/etc; cd fs/etc; " + script + "\nsync -f .; sleep 1")
		b.atHost("bookmark", groupName, bookmark)
		b.linked(groupName)
	}
	save("one", `seq 20 >conf; mkdir gone mounted; echo text | tee gone/file kept lie mode swap1 touched; echo TEXT >swap2; ln lie hard; ln -s conf link
		touch -r swap1 swap2; head -c 5M /dev/urandom >large; cp large large.same; cp -a . ../../one`)
	save("two", `sed -i 's/^7$/seven/' conf; rm -r gone; echo $'\e[2J' >new; chmod 600 mode; chown 5:6 mode; ln -sfn mode link; touch touched large.same
		setfacl -m u:9:r kept; echo lies >lie; touch -r ../../one/lie lie; mv swap2 swap1; echo 12345678 | dd of=large bs=1k seek=5000 conv=notrunc`)
	sh(`cat >want <<-END
			changed conf: content
			deleted gone: directory
			deleted gone/file: file
			changed hard: content
			changed kept: attributes
			changed large: content
			changed lie: content
			changed link: target conf -> mode
			changed mode: mode 0644 -> 0600, owner 0:0 -> 5:6
			added   new: file
			changed swap1: content
			deleted swap2: file
		END
		exits 1 host fs/etc --since bookmark:one --brief; diff want out
		exits 1 node /a/etc --since bookmark:one --brief --content; diff want out
		exits 1 host fs/etc --since bookmark:one --until bookmark:two; patch -d one -p1 <out; diff -r -x large -x link one fs/etc
		exits 0 host fs/etc --since bookmark:two; [ ! -s out ]
		exits 1 host fs/etc --since bookmark:one --json; mv out json
		exits 1 script -qec "redoubt --socket $HOST files diff $G fs/etc/new --since bookmark:one" /dev/null; grep -F '+\x1b[2J' out`)
	var result struct {
		Different, Complete bool
		Changes             []struct{ New struct{ UID int } }
	}
	text, err := os.ReadFile(filepath.Join(b.dir, "json"))
	b.must(errors.Join(err, json.Unmarshal(text, &result)))
	if !result.Different || !result.Complete || len(result.Changes) != 12 || result.Changes[8].New.UID != 5 {
		t.Errorf("unexpected JSON: %s", text)
	}

	// Without a time.
	sh(`exits 1 host fs/etc/conf; grep -x +seven out; exits 1 node /a/etc/conf; grep -x +seven out
		exits 1 host fs/etc/gone/file; grep -x -- -text out
		exits 1 host fs/etc --brief; grep -x 'added   conf: file' out
		echo unsynced >>fs/etc/conf; exits 1 host fs/etc/conf; [ "$(grep '^[-+][^-+]' out)" = +unsynced ]`)

	// No error exits with 1.
	sh(`exits 3 host fs/typo --since bookmark:one; exits 3 host fs/etc --since bookmark:typo; exits 2 host fs/etc --typo
		full() { "$@" >/dev/full; }; exits 2 full host fs/etc --since bookmark:one
		mount -t tmpfs none fs/etc/mounted; trap 'umount fs/etc/mounted' EXIT; touch fs/etc/mounted/inside
		exits 1 host fs/etc --since bookmark:two --brief; [ "$(cat out)" = 'changed conf: content' ]; grep 'mounted is not compared' err
		exits 2 host /a/etc/mounted --since bookmark:two; exits 0 host /a/etc/mounted --since bookmark:two --until latest`)
}
