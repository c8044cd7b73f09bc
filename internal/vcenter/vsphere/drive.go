package vsphere

import (
	"cmp"
	"slices"
	"strings"

	"github.com/vmware/govmomi/fault"
	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

func sortedByKey(devices object.VirtualDeviceList) object.VirtualDeviceList {
	return slices.SortedFunc(slices.Values(devices), func(a, b types.BaseVirtualDevice) int {
		return cmp.Compare(a.GetVirtualDevice().Key, b.GetVirtualDevice().Key)
	})
}

func (m machine) drives() (drives []*types.VirtualCdrom) {
	for _, device := range sortedByKey(m.devices()) {
		if drive, ok := device.(*types.VirtualCdrom); ok {
			drives = append(drives, drive)
		}
	}
	return drives
}

// imageDrive returns the drive that holds this VM's rescue image, or nil.
func (m machine) imageDrive() *types.VirtualCdrom {
	for _, drive := range m.drives() {
		if strings.HasSuffix(driveOf(drive).Name, vcenter.ImageName(refOf(m.Config))) {
			return drive
		}
	}
	return nil
}

// insert returns the change that puts an image into the first drive, or into a new one.
func (m machine) insert(image string) (*types.VirtualDeviceConfigSpec, error) {
	drive, operation := m.imageDrive(), types.VirtualDeviceConfigSpecOperationEdit
	if drives := m.drives(); drive == nil && len(drives) > 0 {
		drive = drives[0]
	}
	if drive == nil {
		devices := m.devices()
		controller := cmp.Or(devices.PickController((*types.VirtualAHCIController)(nil)), devices.PickController((*types.VirtualIDEController)(nil)))
		if controller == nil {
			return nil, fail(vcenter.ErrRefused, "add a SATA controller to the VM", "VM %s has no CD drive, and no controller with room for one", m.Name)
		}
		drive, operation = &types.VirtualCdrom{}, types.VirtualDeviceConfigSpecOperationAdd
		devices.AssignController(drive, controller)
	}
	return &types.VirtualDeviceConfigSpec{Operation: operation, Device: withMedium(*drive, vcenter.Drive{Backing: "iso", Name: image, StartConnected: true})}, nil
}

// eject returns the change that gives a drive its saved medium. If the drive is not among the saved
// ones, the change removes it, or only empties it if the VM is running, when that is not possible.
func (m machine) eject(drive *types.VirtualCdrom, saved []vcenter.Drive) *types.VirtualDeviceConfigSpec {
	var medium vcenter.Drive
	if i := slices.IndexFunc(saved, func(d vcenter.Drive) bool { return d.Key == drive.Key }); i < 0 && m.off() {
		return &types.VirtualDeviceConfigSpec{Operation: types.VirtualDeviceConfigSpecOperationRemove, Device: drive}
	} else if i >= 0 && saved[i].Name != driveOf(drive).Name { // The image is about to be deleted.
		medium = saved[i]
	}
	return &types.VirtualDeviceConfigSpec{Operation: types.VirtualDeviceConfigSpecOperationEdit, Device: withMedium(*drive, medium)}
}

// emptied returns the change that takes the medium out of a drive.
func emptied(drive *types.VirtualCdrom) *types.VirtualDeviceConfigSpec {
	return &types.VirtualDeviceConfigSpec{Operation: types.VirtualDeviceConfigSpecOperationEdit, Device: withMedium(*drive, vcenter.Drive{})}
}

// driveBlamedBy returns the drive whose image an error is about, or nil. vCenter may name the file by its
// path on the host.
func (m machine) driveBlamedBy(err error) (blamed *types.VirtualCdrom) {
	fault.In(err, func(reason types.BaseMethodFault, _ string, _ []types.LocalizableMessage) bool {
		if f, ok := reason.(types.BaseFileFault); ok {
			for _, drive := range m.drives() {
				if d := driveOf(drive); d.Backing == "iso" && fileName(d.Name) == fileName(f.GetFileFault().File) {
					blamed = drive
				}
			}
		}
		return blamed != nil
	})
	return blamed
}

// fileName returns the last element of a datastore path or a host's path.
func fileName(file string) string {
	return strings.TrimSpace(file[strings.LastIndexAny(file, "]/")+1:])
}

func driveOf(drive *types.VirtualCdrom) vcenter.Drive {
	d := vcenter.Drive{Key: drive.Key, StartConnected: drive.Connectable != nil && drive.Connectable.StartConnected}
	switch b := drive.Backing.(type) {
	case *types.VirtualCdromIsoBackingInfo:
		d.Backing, d.Name = "iso", b.FileName
	case *types.VirtualCdromAtapiBackingInfo:
		d.Backing, d.Name = "host", b.DeviceName
	case *types.VirtualCdromPassthroughBackingInfo:
		d.Backing, d.Name = "host-passthrough", b.DeviceName
	case *types.VirtualCdromRemoteAtapiBackingInfo:
		d.Backing, d.Name = "client", b.DeviceName
	case *types.VirtualCdromRemotePassthroughBackingInfo:
		d.Backing, d.Name = "client-passthrough", b.DeviceName
	}
	return d
}

// withMedium returns the drive with another medium, disconnected until the next power-on.
func withMedium(drive types.VirtualCdrom, d vcenter.Drive) *types.VirtualCdrom {
	host, client := types.VirtualDeviceDeviceBackingInfo{DeviceName: d.Name}, types.VirtualDeviceRemoteDeviceBackingInfo{DeviceName: d.Name}
	switch d.Backing {
	case "iso":
		drive.Backing = &types.VirtualCdromIsoBackingInfo{VirtualDeviceFileBackingInfo: types.VirtualDeviceFileBackingInfo{FileName: d.Name}}
	case "host":
		drive.Backing = &types.VirtualCdromAtapiBackingInfo{VirtualDeviceDeviceBackingInfo: host}
	case "host-passthrough":
		drive.Backing = &types.VirtualCdromPassthroughBackingInfo{VirtualDeviceDeviceBackingInfo: host}
	case "client-passthrough":
		drive.Backing = &types.VirtualCdromRemotePassthroughBackingInfo{VirtualDeviceRemoteDeviceBackingInfo: client}
	default:
		drive.Backing = &types.VirtualCdromRemoteAtapiBackingInfo{VirtualDeviceRemoteDeviceBackingInfo: client}
	}
	drive.Connectable = &types.VirtualDeviceConnectInfo{StartConnected: d.StartConnected, AllowGuestControl: true}
	return &drive
}
