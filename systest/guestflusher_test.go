package systest

import (
	"archive/tar"
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/guest"
)

// What the kernel keeps of PR_SET_IO_FLUSHER in a thread's flags: PF_MEMALLOC_NOIO
// and PF_LOCAL_THROTTLE.
const flusherFlags = 0x00080000 | 0x00100000

const flusherConfig = `name: host1
data_dir: /tmp/d/data
run_dir: /tmp/d/run
listen: 127.0.0.1:7700
advertise: 127.0.0.1:7700
identity: /tmp/d/id
source:
  targets: [127.0.0.1:1]
  groups:
    - name: db
      journal: {max: 16MiB, segment: 1MiB}
      hooks: {scripts: /tmp/d/hooks}
      disks: [{name: root, path: /tmp/d/root.img}]
`

// installDaemon puts redoubtd into the guest's /tmp/d, with the disk "root" of the group "db".
func (b *guestBed) installDaemon() {
	static := b.static("redoubtd")
	id := filepath.Join(b.dir, "id")
	for _, a := range [][]string{{"ca", "init", "--dir", filepath.Join(b.dir, "ca")}, {"ca", "issue", "--ca", filepath.Join(b.dir, "ca"), "--role", "source", "--name", "host1", "--out", id}} {
		if out, err := exec.Command(filepath.Join(binDir, "redoubt"), a...).CombinedOutput(); err != nil {
			b.Fatalf("%v: %s", err, out)
		}
	}
	var box bytes.Buffer
	w := tar.NewWriter(&box)
	put := func(name string, mode int64, content []byte) {
		b.must(w.WriteHeader(&tar.Header{Name: name, Mode: mode, Size: int64(len(content))}))
		_, err := w.Write(content)
		b.must(err)
	}
	for from, to := range map[string]string{static: "redoubtd", id + "/node.crt": "id/node.crt", id + "/node.key": "id/node.key", id + "/ca.crt": "id/ca.crt"} {
		content, err := os.ReadFile(from)
		b.must(err)
		put(to, 0o700, content)
	}
	put("c.yaml", 0o600, []byte(flusherConfig))
	put("hooks/10-look", 0o700, []byte("#!/bin/sh\ncat /proc/$$/stat >/tmp/d/hook\n"))
	b.must(w.Close())
	l := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write(box.Bytes()) }))
	defer l.Close()

	b.guest(fmt.Sprintf("umask 077; mkdir /tmp/d && wget -q -O - http://%s:%s | tar x -C /tmp/d && truncate -s 16M /tmp/d/root.img", guest.Host, l.URL[strings.LastIndexByte(l.URL, ':')+1:]))
}

// startDaemon runs the guest's daemon through a shell, such as "sh" or "su USER".
func (b *guestBed) startDaemon(shell string) {
	b.guest(shell + " -c 'exec /tmp/d/redoubtd --config /tmp/d/c.yaml' >>/tmp/log 2>&1 </dev/null & echo $! >/tmp/pid")
}

// awaitDaemon waits until the guest's daemon has become ready so many times.
func (b *guestBed) awaitDaemon(life int) {
	b.guest(fmt.Sprintf("n=0; until [ $(grep -c 'redoubtd is ready' /tmp/log) = %d ]; do n=$((n+1)); [ $n -lt 100 ] || { cat /tmp/log; exit 1; }; sleep 1; done", life))
}

// A daemon in a guest, because it takes root and a kernel of one's own: all of
// its threads are known to serve disks, also after a restart in place, and what it
// starts is an ordinary program.
func TestDaemonIsKnownToServeDisks(t *testing.T) {
	b := bootGuest(t)
	b.installDaemon()
	b.startDaemon("sh")
	for life := 1; life <= 2; life++ {
		b.awaitDaemon(life)
		b.guest(fmt.Sprintf("redoubt --server unix:/tmp/d/run/admin.sock bookmark db b%d --app", life))
		threads := b.flags("/proc/$(cat /tmp/pid)/task/*/stat")
		for _, f := range threads {
			if f&flusherFlags != flusherFlags {
				b.Errorf("life %d: a thread of the daemon has the flags %#x", life, f)
			}
		}
		if hook := b.flags("/tmp/d/hook"); len(threads) < 3 || len(hook) != 1 || hook[0]&flusherFlags != 0 {
			b.Errorf("life %d: %d threads; the script has the flags %#x", life, len(threads), hook)
		}
		b.guest("rm /tmp/d/hook; kill -HUP $(cat /tmp/pid)")
	}
}

// flags returns the kernel's flags in such files as /proc/PID/stat.
func (b *guestBed) flags(files string) (out []uint64) {
	for _, line := range strings.Split(strings.TrimSpace(b.guest("cat "+files+" 2>/dev/null || true")), "\n") { // a thread may end meanwhile
		_, rest, _ := strings.Cut(line, ") ") // a name may have blanks
		f := strings.Fields(rest)
		if len(f) < 7 {
			b.Fatalf("no line of stat: %q", line)
		}
		n, err := strconv.ParseUint(f[6], 10, 64)
		b.must(err)
		out = append(out, n)
	}
	return out
}
