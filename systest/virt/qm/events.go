package main

import (
	"encoding/json"
	"fmt"
	"net"
	"sync"
	"syscall"
)

// qmeventd ends a QEMU whose guest has powered off, unless a backup client is connected for that VM.
func qmeventd() {
	var mu sync.Mutex
	monitors, backups := map[string]net.Conn{}, map[string]bool{}
	send := func(id, command string) {
		if c := monitors[id]; c != nil {
			fmt.Fprintln(c, object{"execute": command})
		}
	}
	serve := func(c *net.UnixConn) {
		defer c.Close()
		var id, backup string
		check(must(c.SyscallConn()).Control(func(fd uintptr) {
			id = vmOf(int(must(syscall.GetsockoptUcred(int(fd), syscall.SOL_SOCKET, syscall.SO_PEERCRED)).Pid))
		}))
		for in, open := json.NewDecoder(c), true; open; {
			var m struct {
				QMP    any
				Event  string
				Return struct{ Status string }
				Vzdump struct{ VMID string }
			}
			open = in.Decode(&m) == nil
			mu.Lock()
			switch {
			case !open:
				delete(backups, backup)
				send(backup, "query-status")
			case m.QMP != nil:
				monitors[id] = c
				send(id, "qmp_capabilities")
			case m.Vzdump.VMID != "":
				backup, backups[m.Vzdump.VMID] = m.Vzdump.VMID, true
			case m.Event == "SHUTDOWN":
				send(id, "query-status")
			case m.Return.Status == "shutdown" && !backups[id]:
				send(id, "quit")
			}
			mu.Unlock()
		}
	}
	l := must(net.ListenUnix("unix", &net.UnixAddr{Name: "/run/qmeventd.sock"}))
	for {
		go serve(must(l.AcceptUnix()))
	}
}
