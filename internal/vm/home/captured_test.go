package home

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/source"
)

func TestGroupFollowsTheDomainsDisks(t *testing.T) {
	disk := func(target, file, more string) string {
		return fmt.Sprintf("<disk type='file' device='disk'><source file='/%s'/><target dev='%s'/>%s</disk>", file, target, more)
	}
	both := disk("vda", "a", "") + disk("vdb", "b", "")
	have := []redoubt.Disk{{Name: "vda"}, {Name: "vdb"}, {Name: vm.DefinitionDisk}}
	excluded := libvirt.Exclusions{Targets: []string{"vdx"}, Sources: map[string][]string{"vdx": {"/x"}}}
	for name, c := range map[string]struct{ disks, want string }{
		"attached":              {both + disk("vdc", "c", ""), "[vdc] []"},
		"detached":              {disk("vda", "overlay", ""), "[] [vdb]"},
		"all replaced":          {disk("sda", "a", ""), "[sda] []"},
		"read-only or shared":   {both + disk("vdc", "c", "<readonly/>") + disk("vdd", "d", "<shareable/>"), "[] []"},
		"excluded":              {both + disk("vdx", "x", ""), "[] []"},
		"at an excluded target": {both + disk("vdx", "other", ""), "[vdx] []"},
	} {
		d := &libvirtxml.Domain{}
		if err := d.Unmarshal("<domain><devices>" + c.disks + "</devices></domain>"); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(diskChanges(d, excluded, have)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestOnlyAFailoverBlocksTheVM(t *testing.T) {
	writer, moved := source.Role{Mode: source.ModeWriter}, source.Role{Mode: source.ModeFenced, Moved: true}
	failedOver := false
	for i, step := range []struct {
		role source.Role
		want bool
	}{{writer, false}, {moved, false}, {writer, false}, {source.Role{Mode: source.ModeFenced}, true}, {writer, true}, {moved, false}} {
		if failedOver = hasFailedOver(step.role, failedOver); failedOver != step.want {
			t.Errorf("step %d: got %v", i, failedOver)
		}
	}
}

func TestOnlyOverdueCutsAreAProblem(t *testing.T) {
	last := time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		err                error
		after, opened      time.Duration
		hold               string
		problem, postponed bool
	}{
		"briefly busy": {err: capture.ErrBusy, after: 61 * time.Second},
		"busy":         {err: capture.ErrBusy, after: time.Hour, problem: true, postponed: true},
		"failed back":  {err: capture.ErrBusy, after: time.Hour + time.Second, opened: time.Hour},
		"failing":      {err: errors.New("no space"), after: time.Hour, problem: true},
		"paused":       {err: redoubt.ErrUnavailable, after: time.Hour, hold: "Paused"},
	} {
		st := source.Status{Role: source.Role{Mode: source.ModeWriter}, Capture: &source.CaptureStatus{Every: time.Minute, LastCut: last, Err: c.err}}
		st.Hold.State = c.hold
		if got := describeCapture(st, last.Add(c.opened), last.Add(c.after)); (got.Problem != "") != c.problem || got.Postponed != c.postponed {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestMigrationIsRememberedUntilTheVMIsBack(t *testing.T) {
	left := libvirt.Domain{State: libvirt.Off, Migrated: true}
	for name, c := range map[string]struct {
		r    record
		d    libvirt.Domain
		want bool
	}{
		"just left":             {record{}, left, true},
		"libvirt has restarted": {record{Migrated: true}, libvirt.Domain{State: libvirt.Off}, true},
		"starting":              {record{Migrated: true}, libvirt.Domain{State: libvirt.Paused, Starting: true}, true},
		"running":               {record{Migrated: true}, libvirt.Domain{State: libvirt.Running}, false},
		"failed back":           {record{Returned: true}, left, false},
	} {
		if got := c.r.hasMigrated(&c.d); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
