package source

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/handover"
	"github.com/redoubt-dr/redoubt/internal/base/hook"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/ship"
)

// Config describes a source host.
type Config struct {
	Name      string   // the host's name, as in its certificate
	DataDir   string   // groups live in DataDir/groups/NAME
	RunDir    string   // NBD sockets: RunDir/GROUP.sock
	Advertise string   // where the secondary reaches this host for reverse replication
	Targets   []string // addresses of master targets; any one that answers will do
	Groups    []GroupConfig
	// TargetsNow is asked in place of Targets, for a site whose nodes change. It may be nil.
	TargetsNow func() []string
	// DeviceTraces is a folder outside of DataDir that remembers from which DataDir
	// block devices were protected. Empty: nothing does.
	DeviceTraces string
	// Fstab names the host's table of file systems, as /etc/fstab. Empty: it is not asked.
	Fstab string
	// KeepTrying: a group that cannot be opened stops no other; Run tries it again.
	KeepTrying bool

	// Credentials are the host's own, for NBD over TLS. Nil: groups with Clients
	// are refused.
	Credentials *pki.Credentials

	// Sockets are the listening sockets that outlive this Host. Nil: none does.
	Sockets *handover.Sockets
	// ListenUnix opens the NBD socket of a group. Nil: blockdev.ListenUnix.
	ListenUnix func(path string) (net.Listener, error)

	Dial func(ctx context.Context, addr string) (net.Conn, error) // to a master target's shipping port
	// DialCompare reaches a master target to compare hashes with it. Nil: groups
	// cannot be verified.
	DialCompare func(ctx context.Context, addr string) (net.Conn, error)

	// Link is the share of a limit for several hosts. Nil: such a limit is ignored.
	Link SharedLink

	// Relays take the deltas while one of them lives; they need Credentials. Nil: there are none.
	Relays ship.Relays

	// WithdrawShares is called before a group's writes are stopped or its export generation ends. It
	// logs the group's iSCSI initiators out, describes them, and keeps them out until resume is called.
	// It may be nil.
	WithdrawShares func(redoubt.GroupID) (initiators []string, resume func())

	// SeedKey returns the key for which seeds are encrypted, or nil if the site has none. It may be nil.
	SeedKey func(context.Context) (secret.PublicKey, error)

	// CheckClients returns an error if a group has a client that a planned failover has not accepted to
	// cut off. It may be nil.
	CheckClients func(ctx context.Context, id redoubt.GroupID, accepted []string) error

	// Tenant makes the Tenant of a group that is about to be opened. It may be nil.
	Tenant func(redoubt.GroupID, Premises) Tenant
	// CaptureProgress returns the result of Group.CaptureProgress on the host from which a group has moved here. It may be nil.
	CaptureProgress func(redoubt.GroupID) []byte

	Logger *slog.Logger
	Now    func() time.Time

	starting  bool        // Open has not returned, and Run will retry the groups that it leaves closed
	room      *copyRoom   // of all groups; set by Open
	naming    *sync.Mutex // held while the folder of groups gets its ID; set by Open
	reserving *sync.Mutex // held while a journal takes room that it has found free; set by Open

	verifying *verifyLimits     // of all groups; set by Open
	monitor   *blockdev.Monitor // of all groups' images; set by Open

	complaints *complaint.Causes // of all groups' senders; set by Open
}

// SpareRate is the CompareRate of groups that share what the host's disks and processors have to spare.
const SpareRate = -1

// GroupConfig describes a protection group.
type GroupConfig struct {
	Name        redoubt.GroupID
	JournalDir  string // default: DataDir/groups/NAME/journal
	JournalMax  int64  // bytes; 0 is the journal's default
	Preallocate bool   // reserve JournalMax on disk at the first start
	SegmentSize int64  // bytes; 0 is the journal's default
	FullWait    time.Duration
	Track       bool          // a full journal gives up what was not shipped, in place of holding writes back
	MemoryLimit int64         // bytes of unapplied data; 0 is the default
	K, M        int           // wanted redundancy: data and parity shards
	Listen      string        // HOST:PORT for NBD over TCP beside the unix socket; loopback unless there are Clients; empty: none
	Clients     []string      // names in certificates of pki.RoleClient that may use the disks over TCP; not empty: TLS is forced
	Users       []string      // names or IDs of the local users who may use Listen without TLS, besides root and the daemon's user
	ReadMemory  int64         // bytes of buffers for slow NBD reads; 0 is the default
	Shared      bool          // several clients may write to a disk at once
	ShipRate    int64         // bytes a second; 0 is unlimited
	CompareRate int64         // bytes a second that comparisons read at most, or SpareRate; 0 is unlimited
	VerifyEvery time.Duration // the period of background verification; 0: only when asked, or after a suspicion
	Disks       []DiskConfig
	Hooks       Hooks
	Link        LinkConfig
	Relay       RelayConfig
	// Lease is after how long without an answer of the secondary this side takes no
	// writes, until there is one; 0: it writes on.
	Lease time.Duration
	// CaptureEvery is the time between two cuts of a machine that keeps its own disks.
	// 0: clients write through NBD. An open group keeps its kind.
	CaptureEvery time.Duration
	// Machine takes those cuts. If it is nil, the group's Tenant must implement capture.Machine.
	Machine capture.Machine
	// Server says that the machine is this host itself. The journal is then in memory, so a reboot loses
	// it, and nothing is written to DataDir regularly, because each cut would contain that.
	Server bool
	// CaptureHold is for how long a cut of a server may hold back its writes.
	CaptureHold time.Duration
	// BookmarkEvery is the time between two scheduled bookmarks; 0: none.
	BookmarkEvery time.Duration
	PollInterval  time.Duration // how often a fenced source asks; default 1 s
	// Lenient opens the group although Listen or Preallocate cannot be had; Group.Unapplied says so.
	Lenient bool
	// Begun says that the group was opened before: if its folder is gone, it is missed.
	Begun bool
	// Adopted says that this host replaces one that was lost with the group's journal. If the
	// group has no folder yet, it starts a new journal whatever its disks remember.
	Adopted bool
	// Plain says that Clients is empty on purpose. Without it, a port that has TLS keeps its clients.
	Plain bool

	earlier *ship.Welcome // what Host.Vet has heard of a group that the secondary has already
}

// Hooks says what brings a group's applications to rest for a bookmark. The
// zero value: nothing does.
type Hooks struct {
	Mounts  []string      // mount points of file systems on the group's disks
	Scripts hook.Dir      // folder
	Time    time.Duration // limit of each of them
	Hold    time.Duration // everything is thawed so long after the first began
}

// DiskConfig names a protected disk and the image file or block device behind it.
type DiskConfig struct {
	Name string
	Path string
	Raw  bool // the content is the disk's own, also if it begins like a file of a virtual machine
	// CapturedSize is not 0 for a disk that is read from the cuts of the group's machine. It is the
	// size in bytes when the disk was configured. Path is then only shown to the operator.
	CapturedSize uint64
}

func (c *GroupConfig) validate() error {
	if err := redoubt.ValidName("group name", string(c.Name)); err != nil {
		return err
	}
	if len(c.Disks) == 0 {
		return &redoubt.Error{Op: "check group", Object: string(c.Name), Hint: "give the group at least one disk", Err: redoubt.ErrInvalid}
	}
	seen := map[string]bool{}
	for _, d := range c.Disks {
		if err := redoubt.ValidName("disk name", d.Name); err != nil {
			return err
		}
		if seen[d.Name] {
			return &redoubt.Error{Op: "check group", Object: string(c.Name), Hint: "disk " + d.Name + " is listed twice", Err: redoubt.ErrInvalid}
		}
		if d.captured() && !c.captured() {
			return &redoubt.Error{Op: "check group", Object: string(c.Name), Hint: "disk " + d.Name + " is captured by snapshots, but the group has no capture interval", Err: redoubt.ErrInvalid}
		}
		seen[d.Name] = true
	}
	return nil
}

func (c *Config) targets() []string {
	if c.TargetsNow != nil {
		return c.TargetsNow()
	}
	return c.Targets
}

func (c *Config) groupDir(g redoubt.GroupID) string {
	return filepath.Join(c.storeDir(), string(g))
}

func (c *Config) storeDir() string { return filepath.Join(c.DataDir, "groups") }
