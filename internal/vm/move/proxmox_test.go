package move

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
)

// proxmoxNode returns node a of a cluster whose VMs are all off.
func proxmoxNode(t *testing.T) *Host {
	root := t.TempDir()
	for name, text := range map[string]string{
		".members":                     `{"nodelist":{"a":{},"b":{}},"cluster":{"quorate":1}}`,
		"user.cfg":                     "pool:prod::101,102,103::\npool:tiny::300::\n",
		"nodes/a/qemu-server/101.conf": "name: web\ntags: dr;web\n",
		"nodes/a/qemu-server/102.conf": "tags: drill\n",
		"nodes/a/qemu-server/103.conf": "template: 1\n",
		"nodes/b/qemu-server/201.conf": "name: db\n",
		"nodes/a/lxc/300.conf":         "hostname: dns\ntags: dr\n",
	} {
		path := filepath.Join(root, "etc/pve", name)
		must(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)))
	}
	must(t, os.Symlink("nodes/a", filepath.Join(root, "etc/pve/local")))
	return &Host{hypervisor: proxmox.New(root), report: logged{t}}
}

func TestPoolsAndTagsSelectOnlyVMs(t *testing.T) {
	h := proxmoxNode(t)
	for s, want := range map[Selection]string{{Pool: "prod"}: "[101 102]", {Tag: "dr"}: "[101]", {Pool: "tiny"}: "[]", {Tag: "typo"}: "[]"} {
		here, _, err := h.Select(t.Context(), s)
		if fmt.Sprint(here) != want || errors.Is(err, redoubt.ErrNotFound) != (want == "[]") {
			t.Errorf("%v: got %v, %v", s, here, err)
		}
	}
}

func TestProxmoxRefusalsSayWhatToDo(t *testing.T) {
	h := proxmoxNode(t)
	for name, want := range map[string]string{"web": "which is 101", "201": "run the command on b", "300": "container", "999": "vm list"} {
		if _, err := h.find(t.Context(), name); err == nil || !strings.Contains(errtext.WithHint(err), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}

func TestProxmoxHasOnlySnapshotCapture(t *testing.T) {
	h := proxmoxNode(t)
	policy := &adminv1.GetConfigResponse{Policy: map[string]*adminv1.ConfiguredValue{config.KeyCaptureMode: {Value: config.CaptureContinuous}}}
	for name, group := range map[string]string{"101": "web", "102": "vm-102"} {
		d, err := h.find(t.Context(), name)
		must(t, err)
		c := &capturer{planner: &planner{lockedVM: &lockedVM{Host: h}}, domain: d, groups: policy}
		if mode, err := c.chooseMode(); mode != config.CaptureSnapshot || groupStem(d) != group {
			t.Errorf("%s: got %q capture in group %q, %v", name, mode, groupStem(d), err)
		}
		c.options.Capture = config.CaptureContinuous
		if _, err := c.chooseMode(); !errors.Is(err, redoubt.ErrInvalid) {
			t.Errorf("%s: continuous capture: %v", name, err)
		}
	}
}
