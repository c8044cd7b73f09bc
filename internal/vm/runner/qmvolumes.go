package runner

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/disk/nbdclient"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
)

// qm accepts only volumes of a storage as drives. The storage that has ours is
// packaging/proxmox/RedoubtPlugin.pm, which finds a description of each volume in volumeDir.
const (
	storageName = "redoubt"
	volumeDir   = "/run/redoubt-volumes"

	// efiTemplate has UEFI variables without Secure Boot keys.
	efiTemplate = "/usr/share/pve-edk2-firmware/OVMF_VARS_4M.fd"
)

// A volume is an NBD export or a file. docs/internals/formats/runner.md has the format.
type volume struct {
	Socket string `json:"socket,omitempty"` // not in a record, because it follows from the configuration
	Export string `json:"export,omitempty"`
	File   string `json:"file,omitempty"`
	Size   uint64 `json:"size"`
}

func volumeName(vmid, orderID, drive string) string {
	return "vm-" + vmid + "-" + orderID + "-" + drive
}

func (p *proxmoxBackend) publish(m *machine) error {
	if err := vfs.MakeDir(vfs.OS, p.volumes, 1); err != nil {
		return err
	}
	for drive, v := range m.Volumes {
		if v.File == "" {
			v.Socket = m.r.socket(m.id)
		}
		text, _ := json.Marshal(v) // none of its types can fail
		if err := vfs.WriteAtomic(vfs.OS, filepath.Join(p.volumes, volumeName(m.Domain, m.id, drive)), text); err != nil {
			return err
		}
	}
	return nil
}

func (p *proxmoxBackend) unpublish(m *machine) error {
	names, err := filepath.Glob(filepath.Join(p.volumes, volumeName("*", m.id, "*")))
	for _, name := range append(names, p.aliveSocket(m.id)) {
		if e := os.Remove(name); !errors.Is(e, fs.ErrNotExist) {
			err = cmp.Or(err, e)
		}
	}
	return err
}

// addStorage adds our storage to the cluster unless it is there.
func (p *proxmoxBackend) addStorage(ctx context.Context) error {
	p.storageMu.Lock()
	defer p.storageMu.Unlock()
	if _, err := p.conn.Run(ctx, "pvesm", "status", "--storage", storageName); err == nil {
		return nil
	}
	if _, err := p.conn.Run(ctx, "pvesm", "add", storageName, storageName, "--content", "images"); err != nil {
		return &redoubt.Error{Op: "add the Proxmox storage", Object: storageName, Err: err,
			Hint: "install Redoubt's package again, which links its plug-in into /usr/share/perl5/PVE/Storage/Custom; if the storage exists, enable it for this node"}
	}
	return nil
}

// storeFiles writes the volumes that are files in the machine's folder. It keeps the UEFI
// variables and the TPM state of a guest that has run here.
func storeFiles(m *machine, def *vm.Definition, volumes map[string]volume) (err error) {
	files := map[string][]byte{}
	for i, medium := range def.Media {
		if len(medium.Data) > 0 {
			files[filepath.Join(m.r.dir(m.id), mediumFile(i))] = medium.Data
		}
	}
	isNew := func(file string) bool {
		_, err := os.Stat(file)
		return file != "" && (m.Started == 0 || errors.Is(err, fs.ErrNotExist))
	}
	if file := volumes[efiDrive].File; isNew(file) {
		if files[file], err = os.ReadFile(efiTemplate); err != nil {
			return err
		}
	}
	if file := volumes[tpmDrive].File; isNew(file) {
		files[file] = make([]byte, max(proxmox.TPMSize, len(def.TPM[tpmDrive])))
		copy(files[file], def.TPM[tpmDrive])
	}
	for file, content := range files {
		err = errors.Join(err, vfs.WriteAtomic(vfs.OS, file, content))
	}
	return err
}

// readSizes fills in the sizes, which Proxmox asks for before it accepts a volume.
func readSizes(ctx context.Context, socket string, volumes map[string]volume) error {
	for drive, v := range volumes {
		if v.File != "" {
			st, err := os.Stat(v.File)
			if err != nil {
				return err
			}
			v.Size = uint64(st.Size())
		} else {
			c, err := nbdclient.Dial(ctx, nbdclient.Options{Socket: socket, Export: v.Export})
			if err != nil {
				return &redoubt.Error{Op: "connect to the export of disk", Object: drive, Err: err}
			}
			v.Size = c.Size()
			c.Close()
		}
		volumes[drive] = v
	}
	return nil
}

// state returns only the TPM's. A Proxmox VM has its UEFI variables on a protected disk, and those
// of a server's copy are of no use to the server, or to another runner's firmware.
func (*proxmoxBackend) state(m *machine) (vm.State, error) {
	file := m.Volumes[tpmDrive].File
	if file == "" {
		return vm.State{}, nil
	}
	content, err := proxmox.ReadTPM(func() ([]byte, error) { return os.ReadFile(file) })
	if len(content) == 0 {
		return vm.State{}, err
	}
	return vm.State{TPM: map[string][]byte{tpmDrive: content}}, nil
}

func (*proxmoxBackend) unprotectedDisk(m *machine, d *libvirt.Domain) Finding {
	for _, disk := range d.Config.Devices.Disks {
		drive := disk.Target.Dev
		ours, had := m.Volumes[drive]
		name := volumeName(d.Name, m.id, drive)
		switch s := disk.Source; {
		case disk.Device == "cdrom", disk.ReadOnly != nil, isEmpty(s):
		case s.Volume != nil && s.Volume.Pool == storageName && s.Volume.Volume == name:
		case !had:
			return unprotected(d, drive, "is not protected", fmt.Sprintf("copy the data that you need to a protected disk, then run qm set %s --delete %s", d.Name, drive))
		case ours.File == "":
			id := storageName + ":" + name
			return unprotected(d, drive, "no longer uses its NBD export",
				fmt.Sprintf(`with the VM off, copy the data back with qemu-img convert -n -O raw IMAGE "$(pvesm path %s)", and run qm set %s --%s %s with the drive's other properties`, id, d.Name, drive, id))
		}
	}
	return Finding{}
}
