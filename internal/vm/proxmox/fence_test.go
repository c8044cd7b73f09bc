package proxmox

import (
	"errors"
	"strings"
	"testing"
)

func TestFence(t *testing.T) {
	const (
		fenced  = "lock: create\ntags: redoubt-fenced"
		ignored = "state ignored\n\tcomment redoubt-fenced"
		lock    = "qm set 101 --lock create --tags redoubt-fenced"
		unlock  = "qm set 101 --skiplock 1 --delete lock,tags"
		ha      = "ha-manager set vm:101 "
		ignore  = ha + "--state ignored --comment redoubt-fenced"
	)
	for _, c := range []struct {
		name, conf, ha, haState string
		elsewhere, off          bool
		want                    string
		err                     error
	}{
		{name: "plain", want: lock},
		{name: "again", conf: fenced, ha: ignored},
		{name: "after qm unlock", conf: "tags: a;redoubt-fenced", want: "qm set 101 --lock create --tags a;redoubt-fenced"},
		{name: "hibernated", conf: "lock: suspended\nvmstate: a:b", want: "qm set 101 --skiplock 1 --lock create --tags redoubt-fenced"},
		{name: "in a backup", conf: "lock: backup", ha: "state started", want: ignore, err: ErrLocked},
		{name: "being restored", conf: "lock: create", err: ErrLocked},
		{name: "HA by default", ha: "comment the  shop", want: ignore + " the  shop && " + lock},
		{name: "HA with Latin-1", conf: fenced, ha: "comment B\xfcro", want: ignore + " Büro"},
		{name: "HA stopped", ha: "state stopped", want: lock},
		{name: "HA in error", conf: fenced, ha: "state started", haState: "error", want: ha + "--state disabled --comment redoubt-fenced"},
		{name: "HA started again", conf: fenced, ha: "state started\n\tcomment redoubt-fenced a", want: ignore + " a"},
		{name: "on another node", elsewhere: true, ha: "state started", want: ignore},

		{name: "lift", off: true, conf: fenced, ha: ignored, want: unlock + " && " + ha + "--state started --delete comment"},
		{name: "lift again", off: true, ha: "state started"},
		{name: "lift with tags", off: true, conf: fenced + ";z", want: "qm set 101 --skiplock 1 --tags z --delete lock"},
		{name: "lift after qm unlock", off: true, conf: "tags: redoubt-fenced", want: "qm set 101 --delete tags"},
		{name: "lift hibernated", off: true, conf: fenced + "\nvmstate: a:b", want: "qm set 101 --skiplock 1 --lock suspended --delete tags"},
		{name: "lift what is not ours", off: true, conf: "lock: create", ha: "state ignored"},
		{name: "lift in a backup", off: true, conf: "lock: backup\ntags: redoubt-fenced", ha: ignored, err: ErrLocked},
		{name: "lift after HA was stopped", off: true, ha: "state stopped\n\tcomment redoubt-fenced a", want: ha + "--comment a"},
		{name: "lift on another node", off: true, elsewhere: true, conf: fenced, ha: ignored},
		{name: "lift on another node, never locked", off: true, elsewhere: true, ha: ignored, want: ha + "--state started --delete comment"},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := newNode(t)
			path := webHere
			if c.elsewhere {
				path = webThere
			}
			n.write(path, "smbios1: uuid="+webUUID+"\n"+c.conf)
			if c.ha != "" {
				n.write("etc/pve/ha/resources.cfg", "vm: 1010\n\tstate started\n\nvm: 101\n\t"+c.ha+"\n\nvm: 102\n\tstate disabled\n")
				n.write("etc/pve/ha/manager_status", `{"service_status": {"vm:101": {"state": "`+c.haState+`"}}}`)
			}
			err := n.Fence(t.Context(), webID, !c.off)
			if ran := n.ran(); ran != c.want || !errors.Is(err, c.err) {
				t.Errorf("ran %q with the error %v, want %q and %v", ran, err, c.want, c.err)
			}
		})
	}
}

func TestFenceLocksEvenIfHAFails(t *testing.T) {
	n := newNode(t)
	n.write(webHere, webConfig)
	n.write("etc/pve/ha/resources.cfg", "vm: 101\n")
	n.program("ha-manager", "echo lock timeout >&2; exit 255")
	err := n.Fence(t.Context(), webID, true)
	if ran := n.ran(); err == nil || !strings.Contains(err.Error(), "lock timeout") || !strings.Contains(ran, "--lock create") {
		t.Errorf("ran %q with the error %v", ran, err)
	}
}
