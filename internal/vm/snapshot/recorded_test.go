package snapshot

import (
	"encoding/json"
	"os"
	"testing"
)

// recordedMonitor answers as the QEMU of a real Proxmox node did.
type recordedMonitor struct{}

func (recordedMonitor) QMP(command string, _, result any) error {
	reply, err := os.ReadFile("../proxmox/testdata/recorded/" + command + ".json")
	if err != nil {
		return err
	}
	return json.Unmarshal(reply, &struct{ Return any }{result})
}

func TestRecordedProxmoxGraphIsAccepted(t *testing.T) {
	g, err := queryTree(recordedMonitor{})
	if err != nil {
		t.Fatal(err)
	}
	for key, format := range map[string]string{"scsi0": "qcow2", "virtio1": "raw", "efidisk0": "raw"} {
		if top, err := g.drive("101", key); err != nil || g.below(top).Driver != format {
			t.Errorf("%s: %v; want a %s image", key, err, format)
		}
	}
}
