package snapshot

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

var loadedCuts = flag.Int("cuts", 20, "how many cuts are taken under load")

// Writes are in flight at every step. None may fail, and each cut's changes must lead to its view.
func TestCutsUnderLoad(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		b := newBed(t, h, h.NewDisk("a", "qcow2", diskSize), h.NewDisk("b", "raw", diskSize))
		qmp := b.startWithMonitor()
		var stop atomic.Bool
		var writer errgroup.Group
		defer stop.Store(true)
		writer.Go(func() (err error) {
			for i := 0; err == nil && !stop.Load(); i++ {
				line := writeCommand(i%2, block(rand.Uint64N(diskSize/4096)*4096), byte(i))
				err = qmp("human-monitor-command", object{"command-line": strings.Replace(line, "write", "aio_write -q", 1)})
			}
			return err
		})
		id, copies, changes := "", map[string][]byte{}, 0
		for range *loadedCuts {
			c := b.cut(id)
			for _, name := range b.names {
				view, whole := c.Disk(name), make([]byte, diskSize)
				b.must(view.ReadAt(whole, 0))
				_, err := view.Changed(func(e redoubt.Extent) { changes += copy(copies[name][e.Off:], whole[e.Off:e.End()]) })
				if b.must(err); id != "" && !bytes.Equal(copies[name], whole) {
					t.Fatalf("a change of %s was not reported", name)
				}
				copies[name] = whole
			}
			id = b.finish(c)
		}
		stop.Store(true)
		b.must(writer.Wait())
		var devices []struct {
			Stats struct {
				Failed int `json:"failed_wr_operations"`
			}
		}
		b.must(b.m.o.Libvirt.QMP(t.Context(), b.vm, "query-blockstats", nil, &devices))
		if failed := devices[0].Stats.Failed + devices[1].Stats.Failed; failed > 0 || changes == 0 {
			t.Fatalf("%d writes have failed, and %d bytes have changed", failed, changes)
		}
	})
}

// startWithMonitor starts the domain with a second QMP socket, which works without libvirt.
func (b *bed) startWithMonitor() func(command string, arguments object) error {
	socket := filepath.Join(b.Dir, "root/var/lib/libvirt/qemu/qmp")
	b.DefineXML(strings.Replace(b.Virsh("dumpxml", b.vm), "</domain>", `<commandline xmlns='http://libvirt.org/schemas/domain/qemu/1.0'>
		<arg value='-qmp'/><arg value='unix:`+socket+`,server=on,wait=off'/></commandline></domain>`, 1))
	b.start()
	return b.dialMonitor(socket)
}

// dialMonitor keeps a connection to a QMP socket until the test ends.
func (b *checker) dialMonitor(socket string) func(command string, arguments object) error {
	conn, err := net.Dial("unix", socket)
	b.must(err)
	b.Cleanup(func() { conn.Close() })
	replies := json.NewDecoder(conn)
	run := func(command string, arguments object) error {
		err := json.NewEncoder(conn).Encode(object{"execute": command, "arguments": arguments})
		for reply := (object{}); err == nil && reply["return"] == nil; {
			if err = replies.Decode(&reply); reply["error"] != nil {
				err = fmt.Errorf("%s: %v", command, reply["error"])
			}
		}
		return err
	}
	b.must(run("qmp_capabilities", object{}))
	return run
}
