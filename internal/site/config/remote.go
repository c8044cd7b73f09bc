package config

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// CheckRemoteProtect returns nil if this host lets the secondary site manage its disks, and
// otherwise the refusal of an operation.
func (c *Config) CheckRemoteProtect(op, object string) error {
	if c.Source != nil && c.Source.AllowRemoteProtect {
		return nil
	}
	return &redoubt.Error{Op: op, Object: object, Hint: c.RemoteProtectHint(),
		Err: fmt.Errorf("host %s does not allow the secondary site to manage its disks: %w", c.Name, redoubt.ErrDenied)}
}

// RemoteProtectHint says how to let the secondary site manage this host's disks.
func (c *Config) RemoteProtectHint() string { return c.allowHint("allow_remote_protect") }

// CheckRemoteServer is like CheckRemoteProtect, but for the whole server. That has a key of its
// own, because it gives the site every disk, including the one with the host's private key.
func (c *Config) CheckRemoteServer(op string) error {
	if c.Source != nil && c.Source.AllowRemoteServer {
		return nil
	}
	return &redoubt.Error{Op: op, Object: c.Name, Hint: c.allowHint("allow_remote_server"),
		Err: fmt.Errorf("the host does not allow the secondary site to manage the whole server: %w", redoubt.ErrDenied)}
}

func (c *Config) allowHint(key string) string {
	return "on " + c.Name + ", set source." + key + " to true in redoubtd.yaml and run systemctl reload redoubtd; or run the command there as root, without --host"
}

// RemoteDisks returns source.remote_disks, or its default. Only the last element of each is a pattern.
func (c *Config) RemoteDisks() []string {
	if len(c.Source.RemoteDisks) == 0 {
		return []string{filepath.Join(c.DataDir, "disks", "*")}
	}
	return c.Source.RemoteDisks
}

func (k *checker) remoteDisks(patterns []string) {
	for i, pattern := range patterns {
		key := fmt.Sprintf("source.remote_disks[%d]", i)
		k.path(key, pattern)
		dir, name := filepath.Split(pattern)
		if _, err := filepath.Match(name, ""); err != nil || name == "" || strings.ContainsAny(dir, "*?[") {
			k.Add(key, strconv.Quote(pattern)+" is not a directory followed by a file name or pattern", "for example, write /srv/images/*.img")
		}
	}
}
