package storage

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// mtimeInterval exceeds the time for which librbd writes without updating an image's timestamp.
const mtimeInterval = 65 * time.Second

// rbdImage is an image in a Ceph cluster.
type rbdImage struct {
	*libvirtxml.DomainDiskSourceNetwork
	pool, namespace, image string
	user                   string
	key                    []byte // nil if Ceph is to use the host's keyring
	keyErr                 error  // why libvirt has not returned the key
}

func newRBDImage(n *libvirtxml.DomainDiskSourceNetwork) *rbdImage {
	r := &rbdImage{DomainDiskSourceNetwork: n}
	r.pool, r.image, _ = strings.Cut(n.Name, "/")
	if namespace, image, ok := strings.Cut(r.image, "/"); ok {
		r.namespace, r.image = namespace, image
	}
	return r
}

func (h *Host) resolveRBD(ctx context.Context, n *libvirtxml.DomainDiskSourceNetwork, auth *libvirtxml.DomainDiskAuth) (*rbdImage, error) {
	r := newRBDImage(n)
	if l, ok := h.conn.(*libvirt.Conn); ok && auth != nil && auth.Secret != nil {
		r.user = auth.Username
		r.key, r.keyErr = l.Secret(ctx, *auth.Secret)
	}
	return r, ctx.Err()
}

var (
	rbdField   = regexp.MustCompile(`(\\:|[^:])+`)
	keyringKey = regexp.MustCompile(`(?m)^\s*key\s*=\s*(\S+)`)
)

// parseRBD reads an address as Proxmox prints it, such as
// rbd:POOL/IMAGE:mon_host=HOST\:PORT;HOST:id=USER:keyring=PATH.
func parseRBD(address string) (_ *rbdImage, err error) {
	name, options, _ := strings.Cut(strings.TrimPrefix(address, "rbd:"), ":")
	r := newRBDImage(&libvirtxml.DomainDiskSourceNetwork{Name: name})
	for _, field := range rbdField.FindAllString(options, -1) {
		switch key, value, _ := strings.Cut(strings.ReplaceAll(field, `\:`, ":"), "="); key {
		case "conf":
			r.Config = &libvirtxml.DomainDiskSourceNetworkConfig{File: value}
		case "id":
			r.user = value
		case "keyring": // QEMU has no option for it
			if r.key, err = readKeyring(value); err != nil {
				return nil, err
			}
		case "mon_host":
			for monitor := range strings.SplitSeq(value, ";") {
				host, port, err := net.SplitHostPort(monitor)
				if err != nil {
					host = strings.Trim(monitor, "[]")
				}
				r.Hosts = append(r.Hosts, libvirtxml.DomainDiskSourceHost{Name: host, Port: port})
			}
		}
	}
	return r, nil
}

// readKeyring returns the key in a keyring, or nil if it has several and Ceph must choose.
func readKeyring(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	if keys := keyringKey.FindAllSubmatch(text, -1); len(keys) == 1 {
		return base64.StdEncoding.AppendDecode(nil, keys[0][1])
	}
	return nil, err
}

func (r *rbdImage) options(secret func([]byte) string) object {
	o := object{"driver": "rbd", "pool": r.pool, "image": r.image}
	var servers []object
	for _, host := range r.Hosts {
		servers = append(servers, object{"host": host.Name, "port": cmp.Or(host.Port, "0")})
	}
	if servers != nil {
		o["server"] = servers
	}
	if r.namespace != "" {
		o["namespace"] = r.namespace
	}
	if r.Config != nil {
		o["conf"] = r.Config.File
	}
	if r.Snapshot != nil {
		o["snapshot"] = r.Snapshot.Name
	}
	if r.user != "" {
		o["user"] = r.user
	}
	if r.key != nil {
		o["key-secret"] = secret(r.key)
	}
	return o
}

// tool returns a command of rbd or rados for the image's pool.
func (r *rbdImage) tool(name string, args ...string) *tool {
	t := newTool(name, append(args, "--pool", r.pool)...)
	var monitors []string
	for _, host := range r.Hosts {
		monitors = append(monitors, net.JoinHostPort(host.Name, cmp.Or(host.Port, "0")))
	}
	flags := map[string]string{"--namespace": r.namespace, "--id": r.user, "-m": strings.Join(monitors, ",")}
	if r.Config != nil {
		flags["--conf"] = r.Config.File
	}
	if r.key != nil {
		flags["--keyfile"] = t.input(base64.StdEncoding.AppendEncode(nil, r.key))
	}
	for flag, value := range flags {
		if value != "" {
			t.args = append(t.args, flag, value)
		}
	}
	return t
}

// checkUnused returns ErrInUse if the image has more clients than own. Ceph drops a client that
// has crashed after 30 seconds.
func (r *rbdImage) checkUnused(ctx context.Context, own int) error {
	var status struct{ Watchers []struct{ Address string } }
	err := r.tool("rbd", "status", "--format=json", "--image", r.image).decode(ctx, &status)
	if err != nil && r.keyErr != nil {
		return &redoubt.Error{Op: "connect to Ceph as", Object: r.user, Err: fmt.Errorf("%w; %w", r.keyErr, err),
			Hint: "define the secret with private='no', or install this user's keyring in /etc/ceph"}
	}
	if len(status.Watchers) > own {
		return fmt.Errorf("%w (Ceph's clients: %v)", ErrInUse, status.Watchers)
	}
	return err
}

// stamp uses the time of the object map, which each client locks before its first write. The
// header's time is of no use, because readers change it too.
func (r *rbdImage) stamp(ctx context.Context) (string, error) {
	var info struct {
		ID       string
		Size     uint64
		Features []string
		Modified string `json:"modify_timestamp"`
	}
	if err := r.tool("rbd", "info", "--format=json", "--image", r.image).decode(ctx, &info); err != nil || r.Snapshot != nil {
		return info.ID, err
	}
	if slices.Contains(info.Features, "object-map") {
		stat, err := r.tool("rados", "stat2", "rbd_object_map."+info.ID).output(ctx)
		return fmt.Sprint(info, string(stat)), err
	}
	modified, err := time.Parse(time.ANSIC, info.Modified)
	if err == nil && time.Since(modified) < mtimeInterval {
		err = fmt.Errorf("it was written less than %s ago: %w", mtimeInterval, ErrInUse)
	}
	return fmt.Sprint(info), err
}
