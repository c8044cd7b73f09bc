package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const firmwareDir = "/usr/share/pve-edk2-firmware/"

// start emulates a VM with the sockets and the block graph that Proxmox gives it. All disks and network cards are virtio.
func start(id string, config settings) {
	if process(id) != 0 {
		log.Fatalf("VM %s already running", id)
	}
	base := runDir + id
	machine := "accel=tcg,type=pc"
	if strings.Contains(config["machine"], "q35") {
		machine = "accel=tcg,type=q35"
	}
	args := strings.Fields(fmt.Sprintf(`-no-shutdown -nodefaults -display none -device VGA -pidfile %[1]s.pid -daemonize
		-chardev socket,id=qmp,path=%[1]s.qmp,server=on,wait=off -mon chardev=qmp,mode=control
		-chardev socket,id=qmp-event,path=/var/run/qmeventd.sock -mon chardev=qmp-event,mode=control`, base))
	args = append(args, "-m", cmp.Or(config["memory"], "512"), "-uuid", properties(config["smbios1"])["uuid"])
	for _, key := range slices.Sorted(maps.Keys(config)) {
		switch p := properties(config[key]); {
		case key == "agent" && cmp.Or(p["enabled"], p["file"]) == "1":
			args = append(args, "-chardev", "socket,id=qga0,server=on,wait=off,path="+base+".qga",
				"-device", "virtio-serial", "-device", "virtserialport,chardev=qga0,name=org.qemu.guest_agent.0")
		case key == "tpmstate0":
			state := "file://" + pathOf(p["file"])
			run("swtpm_setup", "--tpm2", "--tpmstate", state, "--createek", "--not-overwrite")
			run("swtpm", "socket", "--tpm2", "--tpmstate", "backend-uri="+state, "--ctrl", "type=unixio,path="+base+".swtpm", "--terminate", "--daemon")
			args = append(args, "-chardev", "socket,id=tpmchar,path="+base+".swtpm", "-tpmdev", "emulator,id=tpmdev,chardev=tpmchar", "-device", "tpm-tis,tpmdev=tpmdev")
		case key == "efidisk0":
			args = append(append(args, blockGraph(key, p)...), "-blockdev", "file,node-name=pflash0,read-only=on,filename="+firmwareDir+"OVMF_CODE_4M.fd")
			machine += ",pflash0=pflash0,pflash1=drive-efidisk0"
		case volumeKey.MatchString(key) && p["file"] != "none":
			args = append(append(args, blockGraph(key, p)...), "-device", "virtio-blk-pci,id="+key+",drive=drive-"+key)
		case strings.HasPrefix(key, "net"):
			tap := "tap" + id + "i" + key[3:]
			run("sh", "-ec", `[ -e /sys/class/net/$0 ] || ip tuntap add $0 mode tap; ip link set $0 master "$1" up`, tap, p["bridge"])
			args = append(args, "-netdev", "tap,script=no,downscript=no,id="+key+",ifname="+tap,
				"-device", "virtio-net-pci,romfile=,id="+key+",netdev="+key+",mac="+cmp.Or(p["virtio"], p["macaddr"]))
		}
	}
	// The shell splits the key "args" into words.
	run(append([]string{"sh", "-c", `exec qemu-system-x86_64 "$@" ` + config["args"], "sh", "-machine", machine}, args...)...)
}

// status with verbose needs QEMU's monitor, and so waits for its other clients.
func status(id string, verbose bool) {
	if process(id) == 0 {
		fmt.Println("status: stopped")
		return
	}
	fmt.Println("status: running")
	if verbose {
		c := must(net.Dial("unix", runDir+id+".qmp"))
		fmt.Fprintln(c, object{"execute": "qmp_capabilities"}, object{"execute": "query-status", "id": "qm"})
		var reply struct {
			ID     string
			Return json.RawMessage
		}
		for in := json.NewDecoder(c); reply.ID != "qm"; {
			check(in.Decode(&reply))
		}
		var state struct{ Status string }
		check(json.Unmarshal(reply.Return, &state))
		fmt.Println("qmpstatus:", state.Status)
	}
}

func stop(id string) {
	for pid := process(id); pid != 0; pid = process(id) {
		_ = syscall.Kill(pid, syscall.SIGTERM) // it may have exited
		time.Sleep(50 * time.Millisecond)
	}
}

// process returns the process ID of a VM's QEMU, or 0.
func process(id string) int {
	text, _ := os.ReadFile(runDir + id + ".pid")
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	if vmOf(pid) != id {
		return 0
	}
	return pid
}

// vmOf returns the ID of the VM that a process emulates, or "".
func vmOf(pid int) string {
	line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	_, rest, _ := strings.Cut(string(line), "-pidfile\x00"+runDir)
	id, _, _ := strings.Cut(rest, ".pid")
	return id
}
