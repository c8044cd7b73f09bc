package sharing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/jsonfile"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/source"
)

var fileFormat = jsonfile.Format{Name: "redoubt-shares", Version: 1}

// askInterval is how often a host with shares asks which of them the site has settings for.
const askInterval = 10 * time.Second

// Host shares the disks of a protected host. It is safe for concurrent use.
type Host struct {
	*reconciler
	site   rpc.CallFunc
	source atomic.Pointer[source.Host]

	changing sync.Mutex // held while a command changes settings

	filesMu sync.Mutex
	files   map[*source.Group]settingsList // those that have been read

	atSite atomic.Pointer[siteDisks] // nil until the site has answered
	used   sync.Map                  // the names of renamed targets that have had a session
}

// NewHost returns a Host that does nothing until it is given its groups with Attach.
func NewHost(o Options, site rpc.CallFunc) *Host {
	h := &Host{reconciler: newReconciler(o), site: site, files: map[*source.Group]settingsList{}}
	h.wanted = h.list
	return h
}

// Attach is called once, before Run.
func (h *Host) Attach(groups *source.Host) { h.source.Store(groups) }

func settingsFile(g *source.Group) string { return filepath.Join(g.Folder(), "shares") }

// settings returns those of the group's present disks.
func (h *Host) settings(g *source.Group) (settingsList, error) {
	h.filesMu.Lock()
	defer h.filesMu.Unlock()
	list, ok := h.files[g]
	if !ok {
		err := fileFormat.Read(vfs.OS, settingsFile(g), &list)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, &redoubt.Error{Op: "read the settings of shares in", Object: settingsFile(g), Err: err, Hint: "delete the file, and run `redoubt disk share` again for each shared disk"}
		}
		h.files[g] = list
	}
	disks := g.Disks()
	return slices.DeleteFunc(slices.Clone(list), func(s *settings) bool {
		return s == nil || !slices.ContainsFunc(disks, func(d redoubt.Disk) bool { return d.ID == s.Disk })
	}), nil
}

func (h *Host) store(g *source.Group, list settingsList) error {
	err := fileFormat.Write(vfs.OS, settingsFile(g), list)
	h.filesMu.Lock()
	defer h.filesMu.Unlock()
	delete(h.files, g) // After an error, the file may have either content.
	return err
}

// list leaves out groups that could not be opened, because a target without its disk would hold up
// the logins to all other targets on its portal.
func (h *Host) list(context.Context) (luns []lun, known bool) {
	host := h.source.Load()
	if host == nil {
		return nil, false
	}
	groups := host.Groups()
	h.filesMu.Lock()
	maps.DeleteFunc(h.files, func(g *source.Group, _ settingsList) bool { return !slices.Contains(groups, g) })
	h.filesMu.Unlock()
	for _, g := range groups {
		list, _ := h.settings(g) // Health reports the error.
		if len(list) == 0 {
			continue
		}
		x := g.Served()
		for _, d := range x.Disks {
			if s := list.find(d.ID, false); s != nil && x.Writer {
				target, serial := identity(x.Group, x.UUID, d.Name, s.generation(x.Names[d.Name], x.PowerCuts.Count))
				luns = append(luns, h.o.newLUN(exportKey{group: x.Group}, s, string(s.Secret), x.Socket, x.Names[d.Name], d.Size, target, serial))
			}
		}
	}
	return luns, true
}

// Withdraw implements source.Config.WithdrawShares.
func (h *Host) Withdraw(id redoubt.GroupID) (initiators []string, resume func()) {
	key := exportKey{group: id}
	return h.withdraw(key, func() []report { return h.reports(key) })
}

// Shares returns the shares of a group.
func (h *Host) Shares(g *source.Group) (out []Status) {
	list, _ := h.settings(g) // Health reports the error.
	for _, s := range list {
		out = append(out, h.status(g, s))
	}
	return out
}

func (h *Host) status(g *source.Group, s *settings) Status {
	x := g.Served()
	if !x.Writer {
		return s.stored()
	}
	return s.status(h.reports(exportKey{group: x.Group}), "")
}

// Share stores the settings of a share and waits until it works. If it does not, the earlier settings stay.
func (h *Host) Share(ctx context.Context, g *source.Group, r *adminv1.ShareDiskRequest) (*adminv1.ShareDiskResponse, error) {
	h.changing.Lock()
	defer h.changing.Unlock()
	x := g.Served()
	d, err := findDisk(x.Group, x.Disks, r.GetDisk())
	if err != nil {
		return nil, err
	}
	next, err := parse(r, d)
	if err != nil {
		return nil, err
	}
	if _, own := next.Portals[""]; len(next.Portals) > 1 || len(next.Portals) == 1 && !own {
		return nil, invalid("give one --portal, without a name", "a host's share has no portals on nodes")
	}
	if x.Names[d.Name] == "" {
		return nil, &redoubt.Error{Op: opShare, Object: d.Name, Err: fmt.Errorf("the machine of group %s keeps its own disks: %w", x.Group, redoubt.ErrState), Hint: "share a disk that `redoubt protect` has created or taken over"}
	}
	list, err := h.settings(g)
	if err != nil {
		return nil, err
	}
	old, present := list.find(d.ID, false), ""
	if err := next.checkInitiators(old, x.Group, g.Shared()); err != nil {
		return nil, err
	}
	if old != nil {
		present = string(old.Secret)
	}
	next.chooseDefaultPortal(old, h.defaultPortTaken(old))
	next.PowerCuts, next.Renewals = x.PowerCuts.Count, old.renewals(x.PowerCuts.Count)
	secret, generated := chooseSecret(r, present)
	changes := !next.sameAs(old) || secret != present
	h.sync(ctx)
	if err := mayReplace(old, next, secret != present, h.o.Name, h.o.Advertise, h.reports(exportKey{group: x.Group})); err != nil {
		return nil, err
	}
	listen, _ := next.portal(h.o.Name, h.o.Advertise)
	if err := cmp.Or(effect.Permit(ctx, changes), h.Check(ctx, listen)); err != nil {
		return nil, err
	}
	if next.Secret = []byte(secret); !changes {
		next = old
	} else if err := h.store(g, list.replace(old, next)); err != nil {
		return nil, err
	}
	st, err := h.awaitStart(ctx, func() Status { return h.status(g, next) })
	if err != nil {
		if changes { // No one has seen a new secret.
			err = errors.Join(err, h.store(g, list))
			h.sync(ctx)
		}
		return nil, err
	}
	effect.Note(ctx, changes)
	out := &adminv1.ShareDiskResponse{Share: st.Share, Warnings: append(next.warnings(old), next.exposure(h.o.Name, h.o.Advertise)...)}
	if generated {
		out.Secret = secret
	}
	if h.askSite(ctx); h.missingAtSite(x.UUID, next) {
		reason := health.ShareNotAtSite.For(x.Group, d.Name)
		out.Warnings = append(out.Warnings, reason.Text+"; "+reason.Hint)
	}
	return out, nil
}

// Unshare deletes the settings of a share, and waits until its target is gone.
func (h *Host) Unshare(ctx context.Context, g *source.Group, r *adminv1.UnshareDiskRequest) error {
	h.changing.Lock()
	defer h.changing.Unlock()
	list, err := h.settings(g)
	if err != nil {
		return err
	}
	reports := func() []report { return h.reports(exportKey{group: redoubt.GroupID(r.GetGroup())}) }
	old := list.named(r.GetDisk(), false)
	h.sync(ctx)
	if err := mayUnshare(r, old, reports()); err != nil {
		return err
	}
	if err := h.store(g, list.replace(old, nil)); err != nil {
		return err
	}
	effect.Note(ctx, true)
	return h.awaitRemoval(ctx, old, reports)
}

// Health reports the group's shares that do not work, or that would not exist after a failover.
func (h *Host) Health(g *source.Group) (out []health.Reason) {
	list, err := h.settings(g)
	if err != nil {
		return []health.Reason{health.SharesUnreadable.New(err)}
	}
	for _, s := range list {
		x := g.Served()
		st := h.status(g, s)
		out = append(out, problems(st, g.Shared())...)
		if h.awaitsLogin(x.PowerCuts, s, st) {
			out = append(out, health.ShareRenamed.For(x.Group, s.Name, st.Target))
		}
		if h.missingAtSite(x.UUID, s) {
			out = append(out, health.ShareNotAtSite.For(x.Group, s.Name))
		}
	}
	return out
}

// awaitsLogin reports whether the power cut before this boot has renamed a target, and no initiator has
// been seen to use the new name.
func (h *Host) awaitsLogin(cuts source.PowerCuts, s *settings, st Status) bool {
	renamed := cuts.Recent && s.renewals(cuts.Count) != s.Renewals
	if !renamed || st.Target == "" {
		return false
	}
	if len(st.Sessions) > 0 {
		h.used.Store(st.Target, nil)
	}
	_, used := h.used.Load(st.Target)
	return !used
}

// problems reports a share that has failed, or that has several initiators although its group is not shared.
func problems(st Status, shared bool) []health.Reason {
	if len(st.GetSessions()) > 1 && !shared {
		var names []string
		for _, s := range st.Sessions {
			names = append(names, describeSession(s.Initiator, s.Address))
		}
		return append(failure(st), health.SecondWriter.New(st.GetDisk(), strings.Join(names, " and ")))
	}
	return failure(st)
}

func failure(st Status) []health.Reason {
	if st.State != StateFailed {
		return nil
	}
	reason := health.ShareFailed.New(st.GetDisk(), st.Error)
	if st.Test {
		reason = health.TestShareFailed.New(st.GetDisk(), st.Error)
	}
	return []health.Reason{reason.WithHint(redoubt.Hint(Problem(st.Share)))}
}

func (h *Host) missingAtSite(uuid string, s *settings) bool {
	disks := h.atSite.Load()
	return disks != nil && !slices.Contains((*disks)[uuid], s.Disk)
}

// FollowSite keeps track of the site's settings while this host has shares, until ctx is done.
func (h *Host) FollowSite(ctx context.Context) {
	for range uptime.NowAndAligned(ctx, askInterval) {
		if slices.ContainsFunc(h.source.Load().Groups(), func(g *source.Group) bool { return len(h.Shares(g)) > 0 }) {
			h.askSite(ctx)
		}
	}
}

// askSite keeps the last answer if the site cannot be reached, which health reports by itself.
func (h *Host) askSite(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, askInterval)
	defer cancel()
	var disks siteDisks
	if err := h.site(ctx, methodDisks, struct{}{}, &disks); err == nil {
		h.atSite.Store(&disks)
	}
}
