package libvirt

import (
	"context"
	"errors"
	"fmt"
	"os/user"
	"strconv"
	"syscall"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"
)

// userLifetime is how long QEMUUser keeps its answer. It changes only when libvirt restarts.
const userLifetime = time.Minute

type knownUser struct {
	*syscall.Credential
	at time.Time
}

// QEMUUser returns the user and groups that QEMU runs with, unless a domain has its own. While
// libvirt does not respond, it returns the last answer.
func (c *Conn) QEMUUser(ctx context.Context) (u *syscall.Credential, err error) {
	last := c.user.Load()
	if last != nil && time.Since(last.at) < userLifetime {
		return last.Credential, nil
	}
	err = c.call(ctx, "find the user of", "QEMU", func(l *golibvirt.Libvirt) error {
		text, err := l.ConnectGetCapabilities()
		if err == nil {
			u, err = baseUser(text)
		}
		return err
	})
	if err == nil {
		c.user.Store(&knownUser{u, time.Now()})
	} else if last != nil {
		return last.Credential, nil
	}
	return u, err
}

func baseUser(capabilities string) (*syscall.Credential, error) {
	var caps libvirtxml.Caps
	if err := caps.Unmarshal(capabilities); err != nil {
		return nil, err
	}
	for _, model := range caps.Host.SecModel {
		if model.Name == "dac" && len(model.Labels) > 0 {
			u := &syscall.Credential{}
			if _, err := fmt.Sscanf(model.Labels[0].Value, "+%d:+%d", &u.Uid, &u.Gid); err != nil {
				return nil, err
			}
			u.Groups = groupsOf(u.Uid)
			return u, nil
		}
	}
	return nil, errors.New("libvirt does not report it")
}

// groupsOf returns the supplementary groups of a user, as far as they can be found.
func groupsOf(uid uint32) (groups []uint32) {
	account, err := user.LookupId(fmt.Sprint(uid))
	if err != nil {
		return nil
	}
	ids, _ := account.GroupIds()
	for _, id := range ids {
		if gid, err := strconv.ParseUint(id, 10, 32); err == nil {
			groups = append(groups, uint32(gid))
		}
	}
	return groups
}

// HasOwnUser reports whether a domain's QEMU runs as another user than QEMUUser.
func HasOwnUser(d *libvirtxml.Domain) bool {
	for _, label := range d.SecLabel {
		if label.Model == "dac" && label.Type != "dynamic" {
			return true
		}
	}
	return false
}
