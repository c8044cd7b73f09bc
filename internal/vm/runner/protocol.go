// Package runner starts machines at the secondary site, on a host with libvirt or Proxmox. The master
// target that has their disks gives the orders (package dispatch); the disks come through
// the daemon's TLS port. A definition is from a host that may be compromised, so the
// domain is built from a list of what is allowed. docs/guides/runners.md is the manual.
package runner

import (
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// What a master target asks of a runner, and with the last two a runner of the site. Each
// may be asked again.
const (
	MethodFit        = "runner.fit"        // Trial, Fit
	MethodRun        = "runner.run"        // Order, Report
	MethodLook       = "runner.look"       // Order.ID, Observation
	MethodShutdown   = "runner.shutdown"   // Order.ID, whether it is off
	MethodCollect    = "runner.collect"    // Order.ID, vm.State
	MethodScreenshot = "runner.screenshot" // Order.ID, PNG
	MethodFiles      = "runner.files"      // Order.ID, []readdress.Mention
	MethodRemove     = "runner.remove"     // Order.ID, nothing
	MethodHello      = "runner.hello"      // Hello, those of Holds that are over
	MethodMember     = "runner.member"     // a name, nothing; refused unless it is a master target's
)

// Hello tells the site of a runner.
type Hello struct {
	Addr  string   `json:"addr"`
	Holds []string `json:"holds"` // Order.ID of its machines
	// StaysUp promises another Hello, without StaysUp, before the daemon stops on purpose. The site
	// can then tell a failure from a restart or an upgrade.
	StaysUp bool `json:"stays_up,omitempty"`
}

// Trial asks whether a machine could start.
type Trial struct {
	Group      string        `json:"group"`
	Definition vm.Definition `json:"definition"` // without its files
	Mapping    Mapping       `json:"mapping"`
	Test       bool          `json:"test"`
	NVRAMSize  int           `json:"nvram_size"` // of Definition.NVRAM
}

// Fit answers a Trial.
type Fit struct {
	Lacks []string `json:"lacks"` // each with what helps
	// Risks are reasons to expect that the machine would not boot. Unlike Lacks they do not stop
	// an attempt: after a disaster, an attempt is better than none.
	Risks   []string `json:"risks,omitempty"`
	LeftOut []string `json:"left_out"` // every difference from the domain at home
	Free    int64    `json:"free"`     // bytes of memory that no running domain has
	Needs   int64    `json:"needs"`    // of them
	// These two are always true. A node of version 0.6.0 checks them.
	AppliesAddressRules bool `json:"applies_address_rules,omitempty"`
	DropsEnlightenments bool `json:"drops_enlightenments,omitempty"`
}

// Order has a machine run.
type Order struct {
	ID      string            `json:"id"`    // never used again
	Start   int               `json:"start"` // it is started once for each value, from 1
	Group   string            `json:"group"`
	Node    string            `json:"node"`              // that has the disks, as NAME@HOST:PORT
	Epoch   redoubt.Epoch     `json:"epoch,omitempty"`   // in which Node serves production; 0 for a test
	Exports map[string]string `json:"exports"`           // NBD names, by disk of the group
	Test    string            `json:"test,omitempty"`    // the test failover; empty: production
	Network string            `json:"network,omitempty"` // of the test
	Mapping Mapping           `json:"mapping"`

	// NewAddresses are those that the address rules give the guest, as far as the site knows its old ones.
	NewAddresses []string `json:"new_addresses,omitempty"`
}

// State is how far a machine is.
type State string

// The states. Starting, Unproven and Unreachable are the site's words, never a runner's.
const (
	Booting     State = "booting"
	Ready       State = "ready"
	Paused      State = "paused"
	Off         State = "off"
	Crashed     State = "crashed" // QEMU or its host
	Starting    State = "starting"
	Failed      State = "failed"   // to start
	Unproven    State = "unproven" // booting for too long
	Unreachable State = "unreachable"
)

// Report answers an Order.
type Report struct {
	State           State    `json:"state"`
	Domain          string   `json:"domain,omitempty"`
	Proof           Proof    `json:"proof,omitempty"`
	Problem         string   `json:"problem,omitempty"`
	LeftOut         []string `json:"left_out,omitempty"`
	UnprotectedDisk Finding  `json:"astray,omitzero"`

	// Guest is the last report of a server's copy, whatever the Proof.
	Guest *vm.BootReport `json:"guest,omitempty"`
	// BootFailed comes with Booting, and says that the site need not wait for the time limit.
	BootFailed bool `json:"boot_failed,omitempty"`

	// HasAddressRules says that the domain passes address rules to the guest.
	// One that a runner defined before its upgrade from 0.4.0 or older does not.
	HasAddressRules bool `json:"has_address_rules,omitempty"`
	// MissingAddresses are those of Order.NewAddresses that the guest is known to lack.
	MissingAddresses []string `json:"missing_addresses,omitempty"`
}

// IDLength is that of Order.ID, which consists of base 32 digits.
const IDLength = 16

// A tunnel begins with one of these bytes and an Order.ID.
const (
	TunnelDisks      = 'N' // NBD follows
	TunnelEpoch      = 'E' // Order.Epoch follows (8 bytes, little-endian), and then NBD
	TunnelDefinition = 'D' // the answer is a vm.Definition by encoding/gob
)
