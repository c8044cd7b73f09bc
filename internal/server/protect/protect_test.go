package protect

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hardware/hardwaretest"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// bed is a server with the disks sda and sdb. It plays the operator, the installer and the daemon.
type bed struct {
	*hardwaretest.Tree
	adminv1connect.AdminServiceClient
	t    *testing.T
	host *Host

	agrees, installed bool
	probe, refusal    error
	disks             []string // of the group; nil if there is none
	status            *adminv1.Group
	progress          func()
	warnings          string
}

func newBed(t *testing.T) *bed {
	b := &bed{Tree: hardwaretest.New(t), t: t}
	b.Disk("sda", "serial", "A")
	b.Disk("sdb", "serial", "B")
	b.Write("/identity", "node.key", "")
	b.status = &adminv1.Group{State: states.InitialSync, Link: &adminv1.Link{Connected: true}, Capture: &adminv1.Capture{LastSnapshot: timestamppb.Now()}}
	b.host = &Host{b, b, b.System, &config.Config{Name: "srv", DataDir: b.Root, Identity: b.Path("/identity")}, b, time.Minute}
	return b
}

func (b *bed) Say(string, ...any)                                     {}
func (b *bed) Warn(w ...string)                                       { b.warnings += strings.Join(w, "") }
func (b *bed) Progress(string, uint64, uint64)                        { b.progress() }
func (b *bed) Agrees(context.Context) bool                            { return b.agrees }
func (b *bed) Probe() error                                           { return b.probe }
func (b *bed) Install(context.Context, *config.Config) error          { b.installed = true; return nil }
func (b *bed) Uninstall(context.Context, *config.Config) error        { b.installed = false; return nil }
func (b *bed) Run(context.Context, string, ...string) (string, error) { return "", nil }

func (b *bed) GetStatus(context.Context, *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error) {
	return &adminv1.GetStatusResponse{Groups: []*adminv1.Group{b.status}}, nil
}

func (b *bed) PreviewCall(context.Context, *adminv1.PreviewCallRequest) (*adminv1.PreviewCallResponse, error) {
	return &adminv1.PreviewCallResponse{}, nil
}

func (b *bed) GetConfig(context.Context, *adminv1.GetConfigRequest) (*adminv1.GetConfigResponse, error) {
	c := &adminv1.GetConfigResponse{Waiting: []*adminv1.WaitingGroup{{Name: "lost"}}}
	g := &adminv1.ConfiguredGroup{Name: "srv", Labels: map[string]string{"env": "prod"}, Settings: map[string]*adminv1.ConfiguredValue{config.KeyCaptureServer: {Value: "true"}}}
	for _, name := range b.disks {
		c.Groups, g.Disks = []*adminv1.ConfiguredGroup{g}, append(g.Disks, &adminv1.ConfiguredDisk{Name: name})
	}
	return c, nil
}

func (b *bed) CreateGroup(_ context.Context, r *adminv1.CreateGroupRequest) (*adminv1.CreateGroupResponse, error) {
	for _, d := range r.Disks {
		if !b.installed || !has(b.record().Disks, d.Name) {
			b.t.Errorf("the agent could not read disk %s yet", d.Name)
		}
		if b.refusal == nil && !slices.Contains(b.disks, d.Name) {
			b.disks = append(b.disks, d.Name)
		}
	}
	return nil, b.refusal
}

func (b *bed) RemoveDisk(_ context.Context, r *adminv1.RemoveDiskRequest) (*adminv1.RemoveDiskResponse, error) {
	b.disks = slices.DeleteFunc(b.disks, func(name string) bool { return b.refusal == nil && name == r.Disk })
	return nil, b.refusal
}

func (b *bed) DeleteGroup(context.Context, *adminv1.DeleteGroupRequest) (*adminv1.DeleteGroupResponse, error) {
	b.disks = nil
	return nil, nil
}

func (b *bed) is(err, want error) {
	if b.t.Helper(); !errors.Is(err, want) {
		b.t.Fatalf("got %v, want %v", err, want)
	}
}

func (b *bed) record() *server.Record {
	r, err := server.ReadRecord(b.Root)
	b.is(err, nil)
	return r
}

// protect runs the command, and checks its result and the disks of both the group and the record.
func (b *bed) protect(o Options, want error, disks ...string) {
	b.t.Helper()
	_, err := b.host.Protect(b.t.Context(), o)
	b.is(err, want)
	var recorded []string
	if r := b.record(); r != nil {
		for _, d := range r.Disks {
			recorded = append(recorded, d.Name)
		}
	}
	if !slices.Equal(b.disks, disks) || !slices.Equal(recorded, disks) || b.installed != (disks != nil) {
		b.t.Fatalf("the group has %v and the record %v, want %v; installed: %t", b.disks, recorded, disks, b.installed)
	}
}

func TestRepeatingFollowsTheDisks(t *testing.T) {
	b := newBed(t)
	b.protect(Options{Exclude: []string{"/dev/sdb"}}, nil, "sda")
	b.Disk("sdc", "serial", "C")
	b.protect(Options{}, nil, "sda", "sdc")
	b.protect(Options{Group: "other"}, redoubt.ErrState, "sda", "sdc")

	b.Write("/sys/block/sdc", "serial", "replaced")
	b.protect(Options{NoFix: true}, redoubt.ErrState, "sda", "sdc")
	b.agrees = true
	b.protect(Options{}, nil, "sda", "sdc-2")

	b.refusal = redoubt.ErrState
	b.protect(Options{Exclude: []string{"sdc"}}, redoubt.ErrState, "sda", "sdc-2")
	b.refusal = nil
	b.protect(Options{Exclude: []string{"sdc"}}, nil, "sda")

	for _, size := range []int{0, 2048} { // an excluded disk is detached for a while
		b.Write("/sys/block/sdb", "size", fmt.Sprint(size))
		b.protect(Options{}, nil, "sda")
	}
	b.protect(Options{Exclude: []string{"none", "sdc"}}, nil, "sda", "sdb")
	b.is(server.RemoveRecord(b.Root), nil)
	b.protect(Options{}, nil, "sda", "sdb", "sdc")
}

func TestARefusalLeavesNothingBehind(t *testing.T) {
	b := newBed(t)
	b.protect(Options{Interval: "soon"}, redoubt.ErrInvalid)
	b.protect(Options{Group: "a/b"}, redoubt.ErrInvalid)
	b.protect(Options{Group: "lost"}, redoubt.ErrExists)
	b.protect(Options{Exclude: []string{"sda1"}}, redoubt.ErrNotFound)
	b.protect(Options{Exclude: []string{"sda", "sdb"}}, redoubt.ErrInvalid)
	b.refusal = redoubt.ErrExists
	b.protect(Options{}, redoubt.ErrExists)
	b.probe, b.agrees = errors.ErrUnsupported, true
	b.protect(Options{}, redoubt.ErrState)
	b.probe, b.host.Config.Target = nil, &config.Target{}
	b.protect(Options{}, redoubt.ErrState)
}

func TestFixesNeedConsentAndMustWork(t *testing.T) {
	b := newBed(t)
	check := func(want error) {
		t.Helper()
		p, err := b.host.Check(t.Context(), nil)
		b.is(err, nil)
		b.is(p.Err(), want)
	}
	b.NIC("ens192", "00:50:56:00:00:01")
	b.protect(Options{}, redoubt.ErrState)
	b.agrees = true
	b.protect(Options{DryRun: true}, nil)
	b.protect(Options{NoFix: true}, nil, "sda", "sdb")
	check(redoubt.ErrState)
	unfixed := b.record().BootProblem
	b.protect(Options{}, nil, "sda", "sdb")
	if unfixed == "" || b.record().BootProblem != "" {
		t.Errorf("the record has the problem %q before the fix, and %q after it", unfixed, b.record().BootProblem)
	}
	check(nil)

	// update-initramfs succeeds without doing anything if its configuration says so.
	b.Write("/lib/modules/6.1.0-9", "modules.dep", b.Text("/lib/modules/6.1.0-9/modules.builtin"), "modules.builtin", "")
	b.Write("/", "usr/sbin/mkinitramfs", "", "boot/initrd.img-6.1.0-9", "")
	b.is(os.Truncate(b.Path("/boot/initrd.img-6.1.0-9"), 0), nil)
	b.protect(Options{}, redoubt.ErrState, "sda", "sdb")

	const setting = "/etc/initramfs-tools/conf.d/zz-redoubt"
	added := b.Has(setting)
	if _, err := b.host.Release(t.Context(), ReleaseOptions{}); err != nil || !added || b.Has(setting) {
		t.Errorf("the setting was added: %t, and is left after the release: %t; %v", added, b.Has(setting), err)
	}
}

func TestEC2GetsAWarningAboutPoweringOff(t *testing.T) {
	b := newBed(t)
	b.Write("/sys/class/dmi/id", "sys_vendor", "Amazon EC2")
	if b.protect(Options{}, nil, "sda", "sdb"); !strings.Contains(b.warnings, "terminate") {
		t.Errorf("the warnings are %q", b.warnings)
	}
}

func TestOnlyAClaimMovesTheGroupToOtherHardware(t *testing.T) {
	b := newBed(t)
	b.agrees = true
	b.protect(Options{}, nil, "sda", "sdb")
	b.is(b.host.changeRecord(t.Context(), func(r *server.Record) { r.Claim = !r.Claim }), nil)
	b.protect(Options{}, nil, "sda", "sdb")
	b.Write("/sys/class/dmi/id", "product_uuid", "4211-other")
	if b.protect(Options{}, redoubt.ErrState, "sda", "sdb"); b.record().Claim {
		t.Error("only the first run should claim the group")
	}
	b.protect(Options{Claim: true}, nil, "sda", "sdb")
	if r := b.record(); !r.Claim || r.Hardware != "uuid:4211-other" {
		t.Errorf("%+v", r)
	}
}

func TestAClaimLiftsAFenceUnlessTheSiteKnowsOfAFailover(t *testing.T) {
	b := newBed(t)
	b.agrees = true
	b.protect(Options{}, nil, "sda", "sdb")
	b.is(b.host.changeRecord(t.Context(), func(r *server.Record) { r.Claim, r.Fenced, r.Epoch = false, true, 2 }), nil)
	b.protect(Options{Claim: true}, nil, "sda", "sdb")
	r := b.record()
	for site, want := range map[*server.SiteStatus]server.Role{nil: server.Original, {Epoch: 1}: server.Original, {Epoch: 2, FailedOver: true}: server.FailedOver} {
		if got := r.RoleOf(r.Hardware, site); got != want {
			t.Errorf("with the site %+v, the role is %d, want %d", site, got, want)
		}
	}
}

func TestRelease(t *testing.T) {
	for role, refusal := range map[string]error{"original": nil, "copy": redoubt.ErrState, "clone": redoubt.ErrState, "fenced": redoubt.ErrFenced} {
		t.Run(role, func(t *testing.T) {
			b := newBed(t)
			b.protect(Options{}, nil, "sda", "sdb")
			switch role {
			case "copy":
				b.Write("/sys/class/dmi/id", "product_family", "Redoubt server copy")
			case "clone":
				b.Write("/sys/class/dmi/id", "product_uuid", "4211-other")
			case "fenced":
				b.is(b.host.changeRecord(t.Context(), func(r *server.Record) { r.Fenced = true }), nil)
			}
			b.protect(Options{}, refusal, "sda", "sdb")
			local := refusal != nil
			if local {
				b.host.Daemon = nil
				_, err := b.host.Release(t.Context(), ReleaseOptions{})
				b.is(err, redoubt.ErrState)
				b.agrees = true
				_, err = b.host.Release(t.Context(), ReleaseOptions{Remote: true})
				b.is(err, refusal)
			}
			_, err := b.host.Release(t.Context(), ReleaseOptions{DryRun: true})
			if b.is(err, nil); !b.installed || b.disks == nil || !b.Has("/identity/node.key") {
				t.Fatal("the dry run has acted")
			}
			_, err = b.host.Release(t.Context(), ReleaseOptions{})
			b.is(err, nil)
			if hasKey := b.Has("/identity/node.key"); b.installed || hasKey == local || (b.disks != nil) != local {
				t.Errorf("installed: %t, key: %t, group: %v", b.installed, hasKey, b.disks)
			}
			_, err = b.host.Release(t.Context(), ReleaseOptions{})
			b.is(err, redoubt.ErrNotFound)
		})
	}
}

func TestWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, began := newBed(t), time.Now()
		b.progress = func() {
			if time.Since(began) > time.Hour {
				b.status.State, b.status.Capture.NewestStored = states.Protected, timestamppb.Now()
			}
		}
		if b.protect(Options{Wait: true}, nil, "sda", "sdb"); b.status.State != states.Protected {
			t.Error("the command returned before the first recovery point")
		}
		b.status.Capture = &adminv1.Capture{Problem: "the disk is unreadable"}
		if _, err := b.host.Protect(t.Context(), Options{}); !strings.Contains(fmt.Sprint(err), "unreadable") {
			t.Error(err)
		}
	})
}
