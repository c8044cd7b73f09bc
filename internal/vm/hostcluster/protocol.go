// Package hostcluster makes the protection of a VM that keeps its own disks follow the VM from one
// host to another.
//
// The hosts do not connect to each other. The host that captures a VM, its owner, keeps a Report
// at the secondary site, which names the hosts that may take over. Each of those polls the site,
// and then looks for the VM in its own hypervisor:
//
//  1. A host that finds the VM, with the same UUID and on the same storage, claims the group.
//  2. If the owner has reported that it does not run the VM, the claim succeeds at once. Otherwise
//     the site records the claim.
//  3. An owner that still runs the VM after it has seen a claim reports the other VM as a clone.
//     That claim is refused for as long as the clone runs.
//  4. A claim that the owner has not answered within claimTimeout succeeds: the owner has crashed.
//  5. A successful claim is one catalog command, MoveGroup. The new owner then creates the group,
//     and the previous one deletes its journal.
//
// Only step 5 matters for the stored points. Its new epoch admits one writer. That writer continues
// from the last cut that the previous owner has reported, if the epoch begins after that cut and the
// VM still has its bitmaps. Otherwise it compares the disks. The other steps decide which of two VMs
// is the original.
//
// While a group is failed over, every host stops its VM and refuses to start it.
// The calls and the document are described in docs/internals/formats/groups.md.
package hostcluster

import (
	"encoding/json"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/groupspec"
)

const (
	methodList   = "vms.list"   // the Tag of the last listing -> listing
	methodReport = "vms.report" // Report
	methodClaim  = "vms.claim"  // claim -> whether the group has moved
	methodLeave  = "vms.leave"  // the name of a group that a former owner has deleted

	methodFailedOver = "vms.failed-over" // the name of a group of the caller -> whether it has failed over
)

// Presence says whether a host has a VM.
type Presence string

// The values of Presence.
const (
	Absent  Presence = "absent"
	Off     Presence = "off"
	Moving  Presence = "moving"  // starting, or paused by a migration that either host may win
	Running Presence = "running" // or paused for another reason
)

// Captured describes a group of this host, so that another host can continue it.
type Captured struct {
	Group     redoubt.GroupID `json:"group"`
	GroupUUID string          `json:"group_uuid"`
	VM        uuid.UUID       `json:"vm"`
	Spec      groupspec.Spec  `json:"spec"`
	// The results of source.Group.CaptureProgress. Only an owner that does not run the VM reports the first.
	CaptureProgress json.RawMessage `json:"capture_progress,omitempty"`
	Sending         bool            `json:"-"`
}

// Report is what the site knows of a VM from its owner.
type Report struct {
	Captured
	Hosts    []string         `json:"hosts,omitempty"` // that may take over
	Presence Presence         `json:"presence"`
	Storage  []string         `json:"storage,omitempty"` // addresses of the images that the VM writes to
	Clones   map[string]int32 `json:"clones,omitempty"`  // the refused Claims
}

// Entry is a VM of the cluster, as the site lists it.
type Entry struct {
	Report
	Claims      map[string]int32 `json:"claims,omitempty"` // by host: the run of the VM there
	Owner       string           `json:"owner"`
	Epoch       redoubt.Epoch    `json:"epoch"`
	Disks       []redoubt.Disk   `json:"disks"`
	Former      bool             `json:"former,omitempty"`   // the caller is a former owner that may still have the group
	Arriving    bool             `json:"arriving,omitempty"` // the group has moved, and Owner has not reported since
	FailingOver bool             `json:"failing_over,omitempty"`
	FailedOver  bool             `json:"failed_over,omitempty"`
	Unprotected bool             `json:"unprotected,omitempty"`
}

type listing struct {
	Tag     string  `json:"tag"`
	Entries []Entry `json:"entries,omitempty"` // left out if the caller has the same Tag
}

type claim struct {
	Group    redoubt.GroupID `json:"group"`
	Epoch    redoubt.Epoch   `json:"epoch"`
	Presence Presence        `json:"presence"` // Absent withdraws the claim
	Run      int32           `json:"run"`
	Overdue  bool            `json:"overdue,omitempty"` // the site has listed the claim for claimTimeout
}
