package runner

import (
	"bytes"
	"encoding/json"
	"errors"
	"path/filepath"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// The files in a machine's folder, beside those of carriedFiles.
const (
	recordFile = "record"
	nvramFile  = "nvram"
	serialFile = "serial"
	tpmFile    = "tpm" // only on Proxmox
	reportFile = "boot-report"
)

// record is what a runner keeps of a machine: docs/internals/formats/runner.md. It is durable before
// the hypervisor hears of the domain, and deleted after it.
type record struct {
	Order
	Domain       string   `json:"domain"`
	UUID         string   `json:"uuid"`
	Defined      Mapping  `json:"defined"` // by which the domain was built
	DefaultProof Proof    `json:"default_proof"`
	LeftOut      []string `json:"left_out"`

	Volumes map[string]volume `json:"volumes,omitempty"` // only on Proxmox; by drive, such as scsi0

	Started int    `json:"started"` // the last Order.Start that was carried out
	Boot    string `json:"boot"`    // of the host in which it runs; empty: it was shut down
}

func recordTag() wire.Tag { return wire.Tag{'R', 'U', 'N', 'R'} }

func (r *record) encode() ([]byte, error) {
	var b bytes.Buffer
	text, err := json.Marshal(r)
	err = errors.Join(err, wire.WritePreface(&b, recordTag()), wire.WriteFrame(&b, 1, text))
	return b.Bytes(), err
}

func decodeRecord(b []byte) (record, error) {
	in := bytes.NewReader(b)
	if err := wire.ReadPreface(in, recordTag()); err != nil {
		return record{}, err
	}
	_, text, err := (&wire.Reader{R: in, Max: len(b)}).Next()
	if err != nil {
		return record{}, err
	}
	return wire.DecodeJSON[record](text)
}

func (m *machine) save() error {
	b, err := m.encode()
	if err != nil {
		return err
	}
	return vfs.WriteAtomic(vfs.OS, filepath.Join(m.r.dir(m.id), recordFile), b)
}
