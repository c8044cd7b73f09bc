package runner

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
)

// qmAllowList has the settings of a Proxmox VM that a runner accepts. Each line has a pattern for
// keys, and then their properties as NAME=PATTERN. A name with a star belongs to the value that
// may come first without a name. No pattern admits a path, or a comma in any encoding that
// qm would pass on to QEMU. A pattern of "-" drops a property without a note.
const qmAllowList = `
acpi|kvm|localtime|numa|reboot|tablet|tdf *=[01]
cores|sockets|vcpus *=[1-9]\d{0,3}
balloon *=\d{1,8}
memory *current=[1-9]\d{1,7}
cpu *cputype=\w[\w.-]{0,63} hidden=[01] hv-vendor-id=[A-Za-z0-9]{1,12} flags=[+-][\w.-]+(;[+-][\w.-]+){0,63} phys-bits=\d\d|host guest-phys-bits=\d\d level=\d{1,3}
machine *type=[a-z][a-z0-9.+-]{0,39} viommu=intel|virtio aw-bits=\d\d enable-s3=[01] enable-s4=[01]
bios *=seabios|ovmf
ostype *=[a-z0-9]{1,16}
keyboard *=[a-z]{2}(-[a-z]{2})?
scsihw *=lsi|lsi53c810|virtio-scsi-pci|virtio-scsi-single|megasas|pvscsi
boot *legacy=[acdn]{1,4} order=[a-z]+\d+(;[a-z]+\d+){0,99}
bootdisk *=(ide|sata|scsi|virtio)\d\d?
vga *type=std|cirrus|vmware|virtio|qxl[234]?|none|serial[0-3] memory=\d{1,3}
agent *enabled=[01] type=virtio|isa fstrim_cloned_disks=[01] freeze-fs=[01] freeze-fs-on-backup=[01]
watchdog *model=i6300esb|ib700 action=reset|shutdown|poweroff|pause|none
rng0 *source=- max_bytes=\d{1,9} period=\d{1,9}
serial[0-3] *=socket
smbios1 uuid=[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12} base64=[01] family=TEXT manufacturer=TEXT product=TEXT serial=TEXT sku=TEXT version=TEXT
net([12]?\d|3[01]) *model=CARD macaddr=[0-9a-fA-F]{2}(:[0-9a-fA-F]{2}){5} bridge=[\w.-]{1,32} tag=\d{1,4} trunks=[\d;-]{1,200} mtu=\d{1,5} queues=\d\d? rate=[\d.]{1,12} link_down=[01] firewall=[01]
efidisk0 *file=- size=- format=- efitype=[24]m pre-enrolled-keys=[01] ms-cert=\d{4}[a-z]?
tpmstate0 *file=- size=- format=- version=v1\.2|v2\.0
ide[0-3]|sata[0-5]|scsi([12]?\d|30)|virtio(\d|1[0-5]) *file=- size=- format=- aio=- backup=- replicate=- shared=- rerror=- werror=- media=cdrom|disk ro=[01] ssd=[01] iothread=[01] queues=\d\d? discard=on|ignore detect_zeroes=[01] cache=none|writeback|writethrough|directsync serial=LABEL model=LABEL wwn=0x[0-9a-fA-F]{16} vendor=[\w\x20-]{1,8} product=[\w\x20-]{1,16}
`

const cardModels = `virtio|vmxnet3|e1000[a-z0-9-]{0,8}|rtl8139|pcnet|ne2k_(isa|pci)|i8255[a-z0-9]{1,3}`

// qmIgnored matches the keys that do not change the guest's hardware, or that the runner sets itself.
// The cloud-init settings reach the guest on their drive.
var qmIgnored = regexp.MustCompile(`^(name|description|tags|meta|digest|onboot|startup|protection|vmgenid|arch|hotplug|migrate_\w+|vmstatestorage|ci(type|user|password|upgrade)|ipconfig\d+|nameserver|searchdomain|sshkeys)$`)

// properties is the value of a key. The property that comes first without a name has the name "".
type properties map[string]string

func (p properties) String() string {
	var list []proxmox.Property
	for _, name := range slices.Sorted(maps.Keys(p)) {
		list = append(list, proxmox.Property{Key: name, Value: p[name]})
	}
	return proxmox.FormatProperties(list)
}

// A qmRule is a line of qmAllowList.
type qmRule struct {
	keys   *regexp.Regexp
	first  string                    // the name of the property that needs none
	values map[string]*regexp.Regexp // by name, as in properties; nil if it is dropped without a note
}

func anchored(pattern string) *regexp.Regexp { return regexp.MustCompile(`^(?:` + pattern + `)$`) }

var qmRules = sync.OnceValue(func() (rules []qmRule) {
	expand := strings.NewReplacer("TEXT", `[A-Za-z0-9+/]{1,200}={0,2}`, "LABEL", `([\w.-]|%(20|2B|2F|3A)){1,40}`, "CARD", cardModels)
	for line := range strings.Lines(strings.TrimSpace(expand.Replace(qmAllowList))) {
		words := strings.Fields(line)
		rule := qmRule{keys: anchored(words[0]), values: map[string]*regexp.Regexp{}}
		for _, word := range words[1:] {
			name, pattern, _ := strings.Cut(word, "=")
			if first, ok := strings.CutPrefix(name, "*"); ok {
				rule.first, name = first, ""
			}
			if rule.values[name] = nil; pattern != "-" {
				rule.values[name] = anchored(pattern)
			}
		}
		rules = append(rules, rule)
	}
	return rules
})

var cardWithAddress = regexp.MustCompile(`(^|,)(` + cardModels + `)=`)

// filterSetting returns what is allowed of a setting, or nil if its key is not allowed. It notes the rest
// without the values, which may be secret.
func (f *Fit) filterSetting(key, value string) properties {
	i := slices.IndexFunc(qmRules(), func(r qmRule) bool { return r.keys.MatchString(key) })
	if i < 0 {
		if !qmIgnored.MatchString(key) {
			f.leaveOut("%.64s: left out", key)
		}
		return nil
	}
	if strings.HasPrefix(key, "net") { // virtio=MAC is short for two properties
		value = cardWithAddress.ReplaceAllString(value, "${1}model=${2},macaddr=")
	}
	rule, kept := qmRules()[i], properties{}
	for _, p := range proxmox.ParseProperties(value) {
		if p.Key == rule.first {
			p.Key = ""
		}
		switch pattern, known := rule.values[p.Key]; {
		case known && pattern == nil:
		case known && pattern.MatchString(p.Value):
			kept[p.Key] = p.Value
		case p.Key == "":
			f.leaveOut("%s: its value is left out", key)
		default:
			f.leaveOut("%s: %.64s is left out", key, p.Key)
		}
	}
	return kept
}
