package vcentertest

import "github.com/redoubt-dr/redoubt/internal/vcenter"

// The simulated vCenter has one datacenter with one cluster, which has no DRS. The first of its two hosts
// is in maintenance mode.
const (
	User        = "redoubt@vsphere.local"
	Password    = `p@ss w"rd<&%ü`
	RootFolder  = "/DC0/vm"
	Datastore   = "LocalDS_0"
	Network     = "VM Network"
	Distributed = "DC0_DVPG0"  // a distributed port group
	Imported    = "DC0_NSXPG0" // a distributed port group whose key is the object ID of Distributed
	Opaque      = "DC0_NSX0"   // an opaque network of NSX
)

// A Spec describes a VM to add. Only the name is required.
type Spec struct {
	Name         string
	Folder       string // below RootFolder, such as "Production/Web"; created if necessary
	BIOSUUID     string
	InstanceUUID string
	GuestID      string   // debian12_64Guest by default
	Firmware     string   // bios by default
	SecureBoot   bool     // needs efi
	MACs         []string // one vmxnet3 card each
	Network      string   // for all cards; Network by default
	DiskBytes    []int64  // thin disks on a pvscsi controller
	Drive        bool     // has a CD drive, which holds an installation image
	BootOrder    []string // of cdrom, disk and ethernet
	Addresses    []string // as VMware Tools reports them
	HostName     string
	Tags         []vcenter.Tag
	Template     bool
	On           bool
	Extras       vcenter.Extras // the first disks are the raw ones
	Snapshot     bool           // the disks have delta files
}

// State is the state of a VM, read directly from the simulator.
type State struct {
	vcenter.Ref
	Name      string
	Power     vcenter.Power
	PowerOns  int // counts the power-ons, so that a watcher misses no restart
	Firmware  string
	MACs      []string
	DiskBytes []int64
	Drives    int
	Image     string   // the local path of the ISO file that a drive connects at power-on, if any
	BootOrder []string // of cdrom, disk, ethernet and floppy
	Files     []string // the local paths of the files in the VM's directory
	Config    string   // the whole configuration as JSON, for comparisons
}

// Faults are the ways in which the simulator misbehaves. Requests are counted from 1, from the time
// at which the faults are set.
type Faults struct {
	Hang             bool     // accepts connections, and never answers
	HangAt           int      // performs this request, and never answers it
	ExpireAt         int      // the session expires before this request
	ExpireAlways     bool     // each session expires right after the login
	OtherCertificate bool     // presents another certificate from the same CA
	OtherPassword    bool     // the password has been changed
	Deny             []string // privileges that the user lacks; System.Read only on folders
	DatastoreFull    bool
	FullDuringUpload bool // the datastore has room until an upload starts
	NoTags           bool // the API for tags is down
	Disconnected     bool // vCenter has lost contact with the hosts, and shows all VMs as off

	FailAt    int     // this request meets Failure
	Failure   Failure // see FailAt
	FailAfter bool    // the request takes effect, and only its answer is replaced
	// QuickTasks ends each task before its call is answered, so that each run makes the same requests.
	QuickTasks     bool
	SlowCreate     bool // the next VM is created only when a client has looked at its task twice
	NoHost         bool // all hosts are in maintenance mode
	HiddenNetworks bool // the user may not see the distributed port groups
	DenyUpload     bool // an upload gets the status 401 despite a valid login
	NoBrowse       bool // the user may not insert the installation image
	NoMedium       bool // the installation image has been deleted
}

// A Failure is the answer to the request Faults.FailAt.
type Failure string

// The failures. All but the first are faults of the vSphere API.
const (
	BadGateway     Failure = "502"
	TaskInProgress Failure = "TaskInProgress"
	SystemError    Failure = "SystemError"
)

// Stats counts what has happened since the faults were last set.
type Stats struct {
	Requests int            // HTTP requests
	Methods  map[string]int // calls of each SOAP method
	Calls    []string       // for each request its SOAP method, or else its HTTP method
	Hanging  bool           // a request has met Hang or HangAt
	Sessions int            // logins minus logouts
}

// A Command is one line of the simulator's standard input. One of its fields is set.
type Command struct {
	Add    []Spec
	List   bool
	Power  *vcenter.Ref
	On     bool // with Power
	Delete *vcenter.Ref
	Faults *Faults
}

// A Result is one line of the simulator's standard output. The first one has the Connection.
type Result struct {
	Error      string
	Connection vcenter.Connection
	CA         string
	Added      []vcenter.Ref
	VMs        []State
	Stats      Stats
}
