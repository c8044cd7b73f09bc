package proxmox

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
)

// maxConfig is the size limit of a file in /etc/pve.
const maxConfig = 1 << 20

// Config is the main section of a VM's configuration, without its description. Pending changes and
// snapshots are in other sections.
type Config map[string]string

var (
	sectionLine = regexp.MustCompile(`^\[[^\]]*\]\s*$`)
	settingLine = regexp.MustCompile(`^([a-z][a-z_-]*\d*):\s*(\S.*?)\s*$`)
)

// ParseConfig parses a configuration file. Like Proxmox, it skips lines that are not settings, and
// the last of two settings with the same key counts. It does not check the values.
func ParseConfig(text string) (Config, error) {
	if len(text) > maxConfig {
		return nil, fmt.Errorf("the VM's configuration is larger than 1 MiB: %w", redoubt.ErrInvalid)
	}
	c := Config{}
	for line := range strings.SplitSeq(text, "\n") {
		if sectionLine.MatchString(line) {
			break
		}
		switch m := settingLine.FindStringSubmatch(line); {
		case m == nil, m[1] == "description":
		case m[1] == "cdrom":
			c["ide2"] = m[2]
		default:
			c[m[1]] = m[2]
		}
	}
	return c, nil
}

// String returns the configuration as a file, sorted by key.
func (c Config) String() string {
	var b strings.Builder
	for _, key := range slices.Sorted(maps.Keys(c)) {
		b.WriteString(key + ": " + c[key] + "\n")
	}
	return b.String()
}

// Property is one part of a value such as "local:vm-101-disk-0,size=8G". Key is empty for a part without "=".
type Property struct{ Key, Value string }

// ParseProperties splits a value at its commas, and leaves out empty parts.
func ParseProperties(value string) (out []Property) {
	for part := range strings.SplitSeq(value, ",") {
		if key, value, ok := strings.Cut(part, "="); ok && key != "" {
			out = append(out, Property{key, value})
		} else if strings.TrimSpace(part) != "" {
			out = append(out, Property{"", part})
		}
	}
	return out
}

// FormatProperties is the reverse of ParseProperties. The format has no way to escape a comma.
func FormatProperties(p []Property) string {
	parts := make([]string, len(p))
	for i, one := range p {
		if parts[i] = one.Value; one.Key != "" {
			parts[i] = one.Key + "=" + one.Value
		}
	}
	return strings.Join(parts, ",")
}

// property returns the value of the first property of a setting that has one of the names.
func (c Config) property(key string, names ...string) string {
	for _, p := range ParseProperties(c[key]) {
		if slices.Contains(names, p.Key) {
			return p.Value
		}
	}
	return ""
}

func isTrue(value string) bool {
	return slices.Contains([]string{"1", "on", "yes", "true"}, strings.ToLower(value))
}

func isFalse(value string) bool { return value != "" && !isTrue(value) }

func (c Config) tags() []string {
	return strings.FieldsFunc(c["tags"], func(r rune) bool { return r == ';' || r == ',' || r == ' ' })
}

// ownTags returns the tags other than that of our fence.
func (c Config) ownTags() []string {
	return slices.DeleteFunc(c.tags(), func(tag string) bool { return tag == fenceMark })
}

// portable returns the settings that describe the VM, without the state of this cluster and without the password.
func (c Config) portable() Config {
	out := maps.Clone(c)
	maps.DeleteFunc(out, func(key, _ string) bool {
		return slices.Contains([]string{"lock", "parent", "vmstate", "cipassword", "tags"}, key) ||
			strings.HasPrefix(key, "running") || strings.HasPrefix(key, "unused")
	})
	if tags := c.ownTags(); len(tags) > 0 {
		out["tags"] = strings.Join(tags, ";")
	}
	return out
}

// Identity returns the UUID by which Redoubt knows a VM. Neither part would do alone: Proxmox
// reuses the VMID of a deleted VM, and a backup restored under another VMID keeps its SMBIOS UUID.
func Identity(vmid, smbiosUUID string) uuid.UUID {
	return uuid.NewSHA1(uuid.NameSpaceURL, []byte("redoubt:proxmox:"+vmid+":"+strings.ToLower(smbiosUUID)))
}

func (c Config) identity(vmid string) uuid.UUID { return Identity(vmid, c.property("smbios1", "uuid")) }
