package vm

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"unicode"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

// ServerCopyFamily is the SMBIOS product family of a server's copy. Stored definitions have it, so it must not change.
const ServerCopyFamily = "Redoubt server copy"

// The serial port on which a server's copy sends its BootReports. It is a PC's fourth, because every
// kernel has its driver built in, and servers often have a console on one of the first three.
const (
	BootReportDevice = "/dev/ttyS3"
	BootReportIOBase = "0x2e8"
	BootReportIRQ    = "0x3"
)

const (
	bootReportPrefix = "redoubt-boot 1 "
	// These limits keep the text of a report within the 4 KiB that a receipt has for it.
	maxReportNames = 8
	maxReportName  = 72  // bytes
	maxReportText  = 200 // bytes

	maxReportFiles = 2 << 10 // bytes of JSON; they are not part of the text
)

// BootReport is how far the boot of a server's copy has come. docs/internals/formats/server.md has its format.
type BootReport struct {
	Booted    bool `json:"booted,omitempty"`    // the default target has been reached
	Emergency bool `json:"emergency,omitempty"` // systemd is in emergency or rescue mode

	// The mount points that should have been mounted by now, but are not.
	LocalMounts    []string `json:"local_mounts,omitempty"`
	NetworkMounts  []string `json:"network_mounts,omitempty"`
	OptionalMounts []string `json:"optional_mounts,omitempty"`

	Failed    []string `json:"failed,omitempty"`   // units
	Starting  []string `json:"starting,omitempty"` // units
	Addresses []string `json:"addresses,omitempty"`

	// AddressProblem says why the copy has not taken all the addresses that its rules give it.
	AddressProblem string `json:"address_problem,omitempty"`
	// NewAddressFiles are the files that would take a new address home. It is nil until they have been searched.
	NewAddressFiles []readdress.Mention `json:"new_address_files,omitzero"`
	// MoreFiles says that NewAddressFiles has been cut short.
	MoreFiles bool `json:"more_files,omitempty"`
}

// Bounded returns the report with short lists of short names that are safe to print.
func (r BootReport) Bounded() BootReport {
	printable := func(c rune) rune {
		if unicode.IsPrint(c) {
			return c
		}
		return '?'
	}
	for _, list := range []*[]string{&r.LocalMounts, &r.NetworkMounts, &r.OptionalMounts, &r.Failed, &r.Starting, &r.Addresses} {
		var names []string
		for _, name := range *list {
			if len(names) == maxReportNames {
				names = append(names, "...")
				break
			}
			names = append(names, redoubt.Clip(strings.Map(printable, name), maxReportName))
		}
		*list = names
	}
	r.AddressProblem = redoubt.Clip(strings.Map(printable, r.AddressProblem), maxReportText)
	files, complete := readdress.BoundMentions(r.NewAddressFiles, maxReportFiles)
	r.NewAddressFiles, r.MoreFiles = files, r.MoreFiles || !complete
	return r
}

// OmitsAddresses reports whether Bounded has shortened the list of addresses.
func (r BootReport) OmitsAddresses() bool { return len(r.Addresses) > maxReportNames }

// Encode returns the report as a line of its own, whatever else has been written to the port.
func (r BootReport) Encode() []byte {
	text, _ := json.Marshal(r.Bounded()) // none of its types can fail
	return slices.Concat([]byte("\n"+bootReportPrefix), text, []byte("\n"))
}

// LastBootReport returns the last complete report in a guest's output, Bounded, or nil if there is none.
func LastBootReport(output []byte) *BootReport {
	for _, line := range slices.Backward(slices.Collect(bytes.Lines(output))) {
		var r BootReport
		if text, ok := bytes.CutPrefix(line, []byte(bootReportPrefix)); ok && json.Unmarshal(text, &r) == nil {
			return new(r.Bounded())
		}
	}
	return nil
}

// Lines returns the report for a person to read.
func (r BootReport) Lines() []string {
	r = r.Bounded()
	lines := []string{"the server has not reached its default target"}
	if r.Emergency {
		lines[0] = "the server is in emergency mode"
	} else if r.Booted {
		lines[0] = "the server has reached its default target"
	}
	add := func(label string, names []string) {
		if len(names) > 0 {
			lines = append(lines, label+": "+strings.Join(names, ", "))
		}
	}
	if r.AddressProblem != "" {
		lines = append(lines, "the address rules have failed: "+r.AddressProblem)
	}
	add("failed mounts", r.LocalMounts)
	add("failed network mounts", r.NetworkMounts)
	add("failed optional mounts", r.OptionalMounts)
	add("failed units", r.Failed)
	add("still starting", r.Starting)
	if len(r.Addresses) == 0 {
		r.Addresses = []string{"none"}
	}
	add("addresses", r.Addresses)
	return lines
}
