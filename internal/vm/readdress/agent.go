package readdress

import "context"

// The files in which a VM keeps JSON for its hypervisor to read through the guest agent.
const (
	// FactsFile has the Facts.
	FactsFile = "/run/redoubt-addresses.json"
	// NewAddressesFile has the last result of Watcher.NewAddressFiles. Only a copy with rules has it.
	NewAddressesFile = copiesDir + "/new-address-files.json"
	// MaxGuestFile is how many bytes of each are read.
	MaxGuestFile = 64 << 10
)

// GuestAgent is the part of libvirt.Conn that sends commands to a guest's agent.
type GuestAgent interface {
	Agent(ctx context.Context, name, command string, arguments, result any) error
}

// ReadGuestFile returns nil if the file is missing, or the agent may not read files.
func ReadGuestFile(ctx context.Context, agent GuestAgent, name, path string) []byte {
	var handle int64
	if agent.Agent(ctx, name, "guest-file-open", map[string]any{"path": path}, &handle) != nil {
		return nil
	}
	var read struct {
		Content []byte `json:"buf-b64"`
	}
	// After an error there is no content, and nothing more can be done about the handle.
	_ = agent.Agent(ctx, name, "guest-file-read", map[string]any{"handle": handle, "count": MaxGuestFile}, &read)
	_ = agent.Agent(ctx, name, "guest-file-close", map[string]any{"handle": handle}, nil)
	return read.Content
}
