package config

import (
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
)

// Config is the configuration of one redoubtd. A nil Source or Target means
// that the daemon does not have that role.
//
// docs/reference/configuration.md is generated from the comments on the fields of Config and of the
// types in it. After changing one, run go generate ./internal/site/config.
type Config struct {
	Name      string  `yaml:"name"`      // Name of this host or node. It must match the name in its certificate.
	DataDir   string  `yaml:"data_dir"`  // Directory for journals, shards and the catalog.
	RunDir    string  `yaml:"run_dir"`   // Directory for Unix sockets. The path of a socket can have at most 107 bytes.
	Listen    string  `yaml:"listen"`    // HOST:PORT of the TLS port for replication, cluster traffic and the admin API.
	Advertise string  `yaml:"advertise"` // HOST:PORT at which other nodes and hosts reach this daemon. The default uses the port of `listen`.
	Identity  string  `yaml:"identity"`  // Directory with node.crt, node.key and ca.crt. Replaced files are reloaded within seconds.
	Log       Log     `yaml:"log"`
	Metrics   Metrics `yaml:"metrics"`
	Libvirt   Libvirt `yaml:"libvirt"`
	Scripts   string  `yaml:"scripts"` // Directory of the scripts that recovery plans may run here. Only root may own or write it and its scripts.
	Source    *Source `yaml:"source"`
	Target    *Target `yaml:"target"`
	Runner    *Runner `yaml:"runner"`
	Relay     *Relay  `yaml:"relay"`

	Hypervisor string `yaml:"hypervisor"` // `libvirt` or `proxmox`. If unset: `proxmox` on a computer that has `qm` and no libvirt.

	Console *Console `yaml:"console"` // nil: none is served
}

// Log says what is logged and how.
type Log struct {
	Level  string `yaml:"level"`  // `debug`, `info`, `warn` or `error`.
	Format string `yaml:"format"` // `text` or `json`. The log goes to standard error.
}

// Metrics says where Prometheus metrics, health and profiles are served.
type Metrics struct {
	Listen string `yaml:"listen"` // Where metrics are served: `unix:/PATH`, HOST:PORT or `off`.
}

// Source makes the daemon protect disks of its host.
type Source struct {
	Targets []string `yaml:"targets"` // HOST:PORT of secondary nodes, of which one must be reachable, or relay/NAME@HOST:PORT of a relay.
	Groups  []Group  `yaml:"groups"`

	AllowRemoteProtect bool     `yaml:"allow_remote_protect"` // Let the secondary site and its operators protect and release this host's disks, and change its groups, from the console or with `--host`.
	AllowRemoteServer  bool     `yaml:"allow_remote_server"`  // Let them protect and release the whole server, and so read all of its disks, whatever `remote_disks` says.
	RemoteDisks        []string `yaml:"remote_disks"`         // Images and block devices that the site may protect, besides blank disks. A file name may have wildcards, as in `/dev/vg0/data-*`. If unset: `disks/*` in `data_dir`.
}

// Group is a protection group.
type Group struct {
	Name          string            `yaml:"name"` // Name of the group, unique at the secondary site. `admin` and `metrics` are reserved.
	Journal       Journal           `yaml:"journal"`
	Redundancy    Redundancy        `yaml:"redundancy"`
	Memory        Size              `yaml:"memory"` // Memory for writes that are not yet in the images, 16MiB to 1TiB.
	NBD           NBD               `yaml:"nbd"`
	Verify        Verify            `yaml:"verify"`
	Link          Link              `yaml:"link"`
	Capture       Capture           `yaml:"capture"`
	Disks         []Disk            `yaml:"disks"`
	Hooks         Hooks             `yaml:"hooks"`
	BookmarkEvery Duration          `yaml:"bookmark_every"` // Interval of automatic bookmarks, named auto-YYYYMMDDThhmmssZ, 1m to 168h.
	Lease         Duration          `yaml:"lease"`          // How long the disks accept writes without contact with the secondary site, 15s to 24h.
	SafeAt        string            `yaml:"safe_at"`        // The journal keeps each write, space permitting, until it is stored here: `secondary` or `relay`.
	RelayCopies   int               `yaml:"relay_copies"`   // Number of relays that receive each write, 1 or 2. `safe_at: relay` waits for all of them.
	RelayWait     Duration          `yaml:"relay_wait"`     // How long (1s to 8760h) replication waits for an unreachable relay with the only copy of some writes. Afterwards, those writes get no recovery points.
	Labels        map[string]string `yaml:"labels"`         // Up to 32 labels, such as `{tier: gold}`. Site policies select groups by their labels.
	// Said are those of GroupKeys that the file names, with their values: no site policy changes them.
	Said map[string]string `yaml:"-"`
}

// Hooks says what brings a group's applications to rest for a bookmark.
type Hooks struct {
	Mounts  []string `yaml:"mounts"`  // Mount points to freeze for bookmarks and planned failovers. They must not be / or hold the daemon's files.
	Scripts string   `yaml:"scripts"` // Directory of the scripts that quiesce applications.
	Time    Duration `yaml:"time"`    // Time limit for each script and each mount point, 1s to 10m.
	Hold    Duration `yaml:"hold"`    // Time limit for the whole freeze, between `hooks.time` and 1h. Everything is then thawed, even if a hook hangs.
}

// Journal says where a group's journal lies and what happens when it is full.
type Journal struct {
	Dir         string `yaml:"dir"`         // Directory of the journal. Every write goes here first, so use a fast, dedicated disk.
	Max         Size   `yaml:"max"`         // Size limit, at least four times `journal.segment`. It determines how far replication can fall behind.
	Segment     Size   `yaml:"segment"`     // Size of one journal file, 1MiB to 1GiB. It is fixed when the journal is created.
	Preallocate bool   `yaml:"preallocate"` // Reserve `max` bytes at the first start, so that no write waits for a new file or finds the disk full.

	OnFull   string   `yaml:"on_full"`   // What happens when the journal is full of unreplicated writes: `track` or `block`.
	FullWait Duration `yaml:"full_wait"` // With `block`: how long a write waits for free space, 0s to 1h.
}

// Redundancy is the Reed-Solomon policy that the group asks for at its first
// contact: any Parity nodes of the secondary may be lost.
type Redundancy struct {
	Data   int `yaml:"data"`   // Number of data shards in a segment, 1 to 16.
	Parity int `yaml:"parity"` // Number of parity shards, 1 to 8. The data stays readable if this many nodes fail.
}

// NBD says how the group's disks are served.
type NBD struct {
	Listen     string   `yaml:"listen"`      // HOST:PORT at which the disks are also served over TCP. Each group needs its own port.
	Clients    []string `yaml:"clients"`     // Names of the certificates that may use the disks over TCP. They must have the role `client`.
	Users      []string `yaml:"users"`       // Names or IDs of the local users who may connect to `listen` without TLS, besides root and the daemon's user.
	ReadMemory Size     `yaml:"read_memory"` // Memory for large or slow reads of all the group's clients, 1MiB to 1TiB. When it runs out, reads are split into small parts.
	Shared     bool     `yaml:"shared"`      // Let several clients or iSCSI initiators write to a disk at once, also after a failover. Only for clients that coordinate their writes, such as a cluster file system.
}

// Verify says how often and how fast a group's disks are compared with the
// secondary.
type Verify struct {
	Every Duration `yaml:"every"` // Interval of verification, 1m to 8760h. With 0s it runs only on request, after a crash, or after another program wrote to an image.
	Rate  Size     `yaml:"rate"`  // Bytes per second that a verification or resynchronisation may read on the host, 1MiB to 16GiB. By default, and with 0, the groups of a host share what its disks and processors have to spare.
}

// Disk is one protected disk.
type Disk struct {
	Name   string `yaml:"name"`   // Name of the disk and of its NBD export, unique in the group.
	Path   string `yaml:"path"`   // Raw image file or block device. No other program may use it.
	Format string `yaml:"format"` // Set to `raw` if a raw disk is mistaken for qcow2 or another image format.

	CapturedSize Size `yaml:"captured_size"` // With snapshot capture, instead of `path`: the size of the VM's disk whose target is `name`.
}

// Target makes the daemon a master target.
type Target struct {
	Bootstrap        []Node   `yaml:"bootstrap"`
	Join             []string `yaml:"join"`              // HOST:PORT of existing nodes, of which one must be reachable. Use it instead of `bootstrap`.
	Domain           string   `yaml:"domain"`            // Failure domain of this node, such as the name of its rack.
	OwnerTimeout     Duration `yaml:"owner_timeout"`     // Time after which another node takes over the groups of an unreachable node, 500ms to 5m.
	ProductionMemory Size     `yaml:"production_memory"` // Memory that the failed-over groups of this node share for their reads and writes, 64MiB to 1TiB.
	Cache            Size     `yaml:"cache"`             // Memory for caches, 16MiB to 1TiB. Disk blocks get 5/8, their index 1/4, and shard metadata 1/8.
	Retention        string   `yaml:"retention"`         // Retention policy of groups that have none of their own. Set the same value on all nodes.
	Hydrate          string   `yaml:"hydrate"`           // Which recovery points this node copies to local storage while serving them: `none`, `auto` (failovers, as far as there is spare space), `failover` or `all` (test failovers too).
	HydrateRate      Size     `yaml:"hydrate_rate"`      // Bytes per second for each copy that `hydrate` makes, 1MiB to 1TiB.
	Quota            Size     `yaml:"quota"`             // Storage that one host may use on all nodes together, 1GiB to 1024TiB. Set the same value on all nodes.
	KeyFile          string   `yaml:"key_file"`          // File with this node's key for encrypted data. If it is missing, it is created only on a node that has never had the site's keys. Keep it on another device than `data_dir`. Default: storage.key in `identity`.
	Scrub            Scrub    `yaml:"scrub"`
	Repair           Repair   `yaml:"repair"`
	CompareRate      Size     `yaml:"compare_rate"` // Bytes per second that comparisons with hosts may read on this node, 1MiB to 16GiB. Those of a VM that is down are exempt.
	Checks           Checks   `yaml:"checks"`
	RescueRoot       string   `yaml:"rescue_root"` // Directory with boot/vmlinuz-VERSION and lib/modules/VERSION, from which this node builds rescue images for VMware guests. Default: /.
}

// Checks says how this node checks recovery points.
type Checks struct {
	Scripts  string      `yaml:"scripts"` // Directory of the check scripts. If unset, it is `checks` beside the `identity` directory, such as /etc/redoubt/checks.
	Time     Duration    `yaml:"time"`    // Time limit for a script, 1s to 24h.
	Schedule []Scheduled `yaml:"schedule"`
}

// Scheduled is a check that nobody asks for.
type Scheduled struct {
	Group  string   `yaml:"group"`  // Group that this node checks on a schedule.
	Script string   `yaml:"script"` // Name of a check script, or `boot` to boot the group's VM.
	At     string   `yaml:"at"`     // Recovery point to check: `latest`, `latest-clean`, or `latest-app` for the newest application-consistent one.
	Every  Duration `yaml:"every"`  // Interval between checks, 1m to 8760h. With `1h`, checks start on the hour (UTC).
	Hash   bool     `yaml:"hash"`   // Read the whole disks and record their hash in the check's result.
}

// Scrub says how often and how fast a master target reads all that it stores.
type Scrub struct {
	Rate  *Size    `yaml:"rate"`  // Bytes per second that a scrub may read, 64KiB to 16GiB. 0 turns scrubbing off. By default, enough to finish in half of `every`, but 16MiB to 256MiB.
	Every Duration `yaml:"every"` // Time from the start of one scrub to the start of the next, 1m to 8760h.
}

// Repair says how fast a master target rebuilds shards.
type Repair struct {
	Rate *Size    `yaml:"rate"` // Bytes per second that this node may rebuild, and may read for other nodes' repairs, 1MiB to 16GiB. By default, 64MiB, or for a rebuild what the disks have to spare, unless a group is failed over.
	Lag  Duration `yaml:"lag"`  // Repair slows down when any node takes longer than this to store new writes, 10ms to 1m.
}

// Node is a master target in the bootstrap list.
type Node struct {
	Name    redoubt.NodeID `yaml:"name"`    // Name of one of the nodes that create the cluster.
	Address string         `yaml:"address"` // That node's `advertise` address. It is also used while the cluster has no Raft leader.
}

// AdminSocket returns the path of the local admin socket.
func (c *Config) AdminSocket() string { return filepath.Join(c.RunDir, "admin.sock") }

// NBDSocket returns the path of the socket that serves group's disks at the
// source.
func (c *Config) NBDSocket(group string) string {
	return filepath.Join(c.RunDir, group+".sock")
}

// ExportSocket returns the path of the socket that serves the export id at a
// target.
func (c *Config) ExportSocket(id string) string {
	return filepath.Join(c.RunDir, "export", id+".sock")
}

// Roles returns the daemon's roles: "source", "target", both, or "runner"; and "relay".
func (c *Config) Roles() []string {
	var out []string
	if c.Source != nil {
		out = append(out, "source")
	}
	if c.Target != nil {
		out = append(out, "target")
	}
	if c.Runner != nil {
		out = append(out, "runner")
	}
	if c.Relay != nil {
		out = append(out, "relay")
	}
	return out
}
