package sharing

import (
	"crypto/subtle"
	"maps"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// This file gives the site's shares to the site file and the archive.

// request returns the request that leads to the settings, without the secret.
func (s *settings) request(group string, noChap bool) *adminv1.ShareDiskRequest {
	r := &adminv1.ShareDiskRequest{Group: group, Disk: s.Name, Test: s.Test, Initiators: s.Initiators, NoChap: noChap, WriteThrough: s.WriteThrough}
	for _, node := range slices.Sorted(maps.Keys(s.Portals)) {
		r.Portals = append(r.Portals, strings.TrimPrefix(node+"="+s.Portals[node].String(), "="))
	}
	return r
}

// Canonical checks what can be checked without a site, and returns the request as Export would, without its secret.
func Canonical(r *adminv1.ShareDiskRequest) (*adminv1.ShareDiskRequest, error) {
	s, err := parse(r, redoubt.Disk{Name: r.GetDisk()})
	if err != nil {
		return nil, err
	}
	return s.request(r.GetGroup(), r.GetNoChap()), nil
}

// Export returns the requests that would set up the site's shares again. The result is never nil.
func (s *Site) Export(withSecrets bool) ([]*adminv1.ShareDiskRequest, error) {
	c, all := s.node.Catalog(), []*adminv1.ShareDiskRequest{}
	for _, g := range c.Groups() {
		list, err := settingsOf(c, g)
		if err != nil {
			return nil, err
		}
		for _, x := range list {
			if !x.inGroup(g) {
				continue
			}
			r := x.request(string(g.ID), len(x.Secret) == 0)
			if withSecrets {
				if r.Secret, err = s.secret(g, x); err != nil {
					return nil, err
				}
			}
			all = append(all, r)
		}
	}
	return all, nil
}

// SecretDiffers fails if Share would refuse the request because of its group. Otherwise it reports
// whether the request would change the share's secret, and nothing else.
func (s *Site) SecretDiffers(g catalog.Group, r *adminv1.ShareDiskRequest) (bool, error) {
	d, err := findDisk(g.ID, g.Disks, r.GetDisk())
	if err != nil {
		return false, err
	}
	next, err := parse(r, d)
	if err != nil {
		return false, err
	}
	old := s.settings(g, next.Test).find(d.ID, next.Test)
	if err := next.checkInitiators(old, g.ID, s.shared(g.ID)); err != nil || !next.sameAs(old) || r.GetSecret() == "" {
		return false, err
	}
	present, err := s.secret(g, old)
	return err == nil && subtle.ConstantTimeCompare([]byte(present), []byte(r.GetSecret())) == 0, err
}
