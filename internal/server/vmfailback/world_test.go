package vmfailback

import (
	"context"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// ownBoot is the boot order of each VM before its failback.
var ownBoot = vcenter.Boot{Order: []vcenter.BootDevice{{Type: "disk", Key: 2000}}}

// A guest models a group and its VM. Its software needs a minute to boot.
type guest struct {
	Group
	gone     bool
	boot     vcenter.Boot
	image    string // the token in the attached image
	uploaded bool
	runs     string // "rescue", "server", or "" if the VM is off
	started  time.Time
	joined   bool
	syncedAt time.Time
	offAt    time.Time // when the rescue system powers off
}

// A world is a site and a vCenter. It fails the test if a job does something unsafe.
type world struct {
	t  *testing.T
	mu sync.Mutex

	guests           map[redoubt.GroupID]*guest
	jobs             map[redoubt.GroupID]Job
	tokens           map[string]bool // by ID: whether it is unused
	stop             map[redoubt.NodeID]func()
	calls            []string
	images, maxImage int
	created          int

	// before and after run around each call that has an effect, and their error is the call's.
	before, after            func(call string) error
	noNetwork, serverBroken  bool
	rescueHangs, vCenterDown bool
	otherGroup               redoubt.GroupID
}

func simulate(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		none := func(string) error { return nil }
		w := &world{t: t, guests: map[redoubt.GroupID]*guest{}, jobs: map[redoubt.GroupID]Job{}, tokens: map[string]bool{},
			stop: map[redoubt.NodeID]func(){}, before: none, after: none}
		w.add("srv")
		test(w)
	})
}

func (w *world) add(id redoubt.GroupID) {
	defer w.lock()()
	w.guests[id] = &guest{Group: Group{UUID: string(id), Epoch: 2, Failover: 2}, boot: ownBoot}
}

func (w *world) lock() func() {
	w.mu.Lock()
	return w.mu.Unlock
}

// with changes the world while no job looks at it.
func (w *world) with(change func(srv *guest)) {
	defer w.lock()()
	change(w.guest("srv"))
}

func (w *world) node(name redoubt.NodeID) *Driver {
	d := NewDriver(name, w, w, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(w.t.Context())
	w.with(func(*guest) { w.stop[name] = cancel })
	var running sync.WaitGroup
	running.Go(func() { d.Run(ctx) })
	w.t.Cleanup(running.Wait)
	return d
}

// kill needs the lock.
func (w *world) kill(name redoubt.NodeID) {
	w.stop[name]()
	delete(w.stop, name)
}

func (w *world) start(d *Driver, id redoubt.GroupID, step Step, o Options) error {
	return d.Start(w.t.Context(), Job{Options: o, Group: id, GroupUUID: string(id), Failover: 2, Step: step, VM: vcenter.Ref{BIOSUUID: string(id)}, VMName: "vm"})
}

func (w *world) job(id redoubt.GroupID) *Job {
	defer w.lock()()
	return w.stored(id)
}

func (w *world) stored(id redoubt.GroupID) (j *Job) {
	if stored, ok := w.jobs[id]; ok {
		j = &stored
	}
	return j
}

func (w *world) await(what string, ok func() bool) {
	w.t.Helper()
	for end := time.Now().Add(3 * time.Hour); !ok(); time.Sleep(time.Second) {
		if time.Now().After(end) {
			w.t.Fatalf("waiting for %s: %+v", what, w.jobs["srv"])
		}
	}
}

func (w *world) awaitStep(step Step) *Job {
	w.t.Helper()
	w.await(string(step), func() bool { return w.job("srv").Step == step })
	return w.job("srv")
}

// checkClean requires that nothing of the rescue is left, and that the VM runs the server or is off.
func (w *world) checkClean(id redoubt.GroupID, runs string) {
	w.t.Helper()
	defer w.lock()()
	g, j := w.guest(id), w.stored(id)
	if g.runs != runs || g.image != "" || g.uploaded || !reflect.DeepEqual(g.boot, ownBoot) || w.images != 0 {
		w.t.Errorf("want a clean VM that runs %q, got %+v and %d images", runs, g, w.images)
	}
	if runs == "server" && j.Outcome() != nil || j.Token != "" || j.Saved != nil || j.Problem != nil {
		w.t.Errorf("the job has ended as %+v", w.jobs[id])
	}
}

// guest advances a guest to the present.
func (w *world) guest(id redoubt.GroupID) *guest {
	g := w.guests[id]
	if g.runs == "rescue" && !g.joined && !w.noNetwork && w.tokens[g.image] && time.Since(g.started) > time.Minute {
		g.joined, w.tokens[g.image] = true, false
	}
	if g.runs == "rescue" && !g.offAt.IsZero() && time.Now().After(g.offAt) && !w.rescueHangs {
		g.runs = ""
	}
	return g
}

// call performs an effect, which takes a second.
func (w *world) call(ctx context.Context, name string, effect func() error) error {
	time.Sleep(time.Second)
	defer w.lock()()
	w.calls = append(w.calls, name)
	for _, f := range []func() error{ctx.Err, func() error { return w.before(name) }, effect, func() error { return w.after(name) }} {
		if err := f(); err != nil {
			return err
		}
	}
	return nil
}

func (w *world) count(call string) (n int) {
	defer w.lock()()
	return len(slices.DeleteFunc(slices.Clone(w.calls), func(c string) bool { return c != call }))
}

func (w *world) Active() (all []Job) {
	defer w.lock()()
	for id := range w.jobs {
		if j := w.stored(id); j.Active() {
			all = append(all, *j)
		}
	}
	return all
}

func (w *world) Update(ctx context.Context, id redoubt.GroupID, change func(*Job) (*Job, error)) error {
	return w.call(ctx, "Update", func() error {
		j, err := change(w.stored(id))
		if err == nil && j != nil {
			w.jobs[id] = *j
		}
		return err
	})
}

func (w *world) Attempt(ctx context.Context, _ *Job, step func(context.Context) error) error {
	return step(ctx)
}

func (w *world) Alive(id redoubt.NodeID) bool {
	defer w.lock()()
	return w.stop[id] != nil
}

func (w *world) Group(ctx context.Context, id redoubt.GroupID) (Group, error) {
	defer w.lock()()
	return w.guests[id].Group, ctx.Err()
}

func (w *world) ProductionOn(vcenter.Ref, redoubt.GroupID) (redoubt.GroupID, error) {
	defer w.lock()()
	return w.otherGroup, nil
}

func (w *world) VCenter(context.Context, redoubt.GroupID) VCenter { return w }

func (w *world) CreateVM(ctx context.Context, j *Job) (vcenter.Ref, error) {
	return vcenter.Ref{InstanceUUID: "new", BIOSUUID: j.VM.BIOSUUID}, w.call(ctx, "Create", func() error {
		if g := w.guest(j.Group); g.gone {
			g.gone = false
			w.created++
		}
		return nil
	})
}

func (w *world) CreateToken(ctx context.Context, _ redoubt.GroupID) (token, id string, _ error) {
	err := w.call(ctx, "CreateToken", func() error {
		id = fmt.Sprint("token", len(w.calls))
		w.tokens[id] = true
		return nil
	})
	return id, id, err
}

func (w *world) DeleteToken(ctx context.Context, id string) error {
	return w.call(ctx, "DeleteToken", func() error { delete(w.tokens, id); return nil })
}

func (w *world) Networks(context.Context, *Job) ([]config.Network, error) {
	return []config.Network{{}}, nil
}

func (w *world) BuildImage(ctx context.Context, id redoubt.GroupID, token string, _ []config.Network) (string, func(), error) {
	if err := w.call(ctx, "BuildImage", func() error { return nil }); err != nil {
		return "", nil, err
	}
	defer w.lock()()
	if w.stored(id).Token != token {
		w.t.Error("an image has a token that the job has not stored")
	}
	w.images++
	w.maxImage = max(w.maxImage, w.images)
	return token, func() { w.with(func(*guest) { w.images-- }) }, nil
}

func (w *world) ServerState(_ context.Context, id redoubt.GroupID) string {
	defer w.lock()()
	switch g := w.guest(id); {
	case g.runs == "rescue" && g.joined && !w.noNetwork && g.Committed:
		return states.VMOff
	case g.runs == "server" && g.atHome() && !w.serverBroken && time.Since(g.started) > time.Minute:
		return states.VMRunning
	}
	return ""
}

func (w *world) Commit(ctx context.Context, id redoubt.GroupID) error {
	return w.call(ctx, "Commit", func() error { w.guest(id).Committed = true; return nil })
}

func (w *world) StartReplication(ctx context.Context, id redoubt.GroupID) error {
	return w.call(ctx, "StartReplication", func() error { w.guest(id).syncedAt = time.Now().Add(time.Minute); return nil })
}

func (w *world) InSync(_ context.Context, id redoubt.GroupID) (bool, error) {
	defer w.lock()()
	g := w.guest(id)
	return g.joined && !w.noNetwork && time.Now().After(g.syncedAt), nil
}

// Failback continues without its caller, as a job of the catalog does.
func (w *world) Failback(ctx context.Context, j *Job) ([]string, error) {
	done, id := make(chan struct{}), j.Group
	err := w.call(ctx, "Failback", func() error {
		g := w.guest(id)
		if g.runs != "rescue" || !g.joined || g.Switching || g.atHome() {
			w.t.Errorf("a failback was started for %+v", g)
		}
		g.Switching = true
		time.AfterFunc(40*time.Second, func() {
			defer w.lock()()
			g.Group, g.offAt = Group{UUID: g.UUID, Epoch: g.Epoch + 1}, time.Now().Add(10*time.Second)
			close(done)
		})
		return nil
	})
	if err != nil {
		return nil, err
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
	return nil, ctx.Err()
}

func (w *world) onVM(ctx context.Context, name string, vm vcenter.Ref, effect func(*guest) error) ([]vcenter.Change, error) {
	return nil, w.call(ctx, name, func() error {
		switch g := w.guest(redoubt.GroupID(vm.BIOSUUID)); {
		case w.vCenterDown:
			return vcenter.ErrUnreachable
		case g.gone:
			return vcenter.ErrNoVM
		default:
			return effect(g)
		}
	})
}

func (w *world) Describe(ctx context.Context, vm vcenter.Ref) (d vcenter.Description, err error) {
	_, err = w.onVM(ctx, "Describe", vm, func(g *guest) error {
		if d = (vcenter.Description{Power: vcenter.PoweredOn, Boot: g.boot, ImageAttached: g.image != ""}); g.runs == "" {
			d.Power = vcenter.PoweredOff
		}
		return nil
	})
	return d, err
}

func (w *world) PowerOff(ctx context.Context, vm vcenter.Ref) ([]vcenter.Change, error) {
	return w.onVM(ctx, "PowerOff", vm, func(g *guest) error {
		if !g.Committed || g.Switching || w.otherGroup != "" {
			w.t.Errorf("a VM that may be production was powered off: %+v", g)
		}
		g.runs, g.joined = "", false
		return nil
	})
}

func (w *world) PowerOn(ctx context.Context, vm vcenter.Ref) ([]vcenter.Change, error) {
	return w.onVM(ctx, "PowerOn", vm, func(g *guest) error {
		if !g.atHome() {
			w.t.Error("the VM was started while production is elsewhere")
		}
		if g.image != "" {
			return vcenter.ErrRefused
		}
		if g.runs == "" {
			g.runs, g.started = "server", time.Now()
		}
		return nil
	})
}

func (w *world) BootImage(ctx context.Context, vm vcenter.Ref, token string) ([]vcenter.Change, error) {
	return w.onVM(ctx, "BootImage", vm, func(g *guest) error {
		if g.runs != "" {
			return vcenter.ErrRunning
		}
		g.runs, g.started, g.joined, g.offAt = "rescue", time.Now(), false, time.Time{}
		g.image, g.uploaded, g.boot = token, true, vcenter.Boot{Order: []vcenter.BootDevice{{Type: "cdrom"}}}
		return nil
	})
}

func (w *world) RestoreBoot(ctx context.Context, vm vcenter.Ref, saved vcenter.Boot) ([]vcenter.Change, error) {
	return w.onVM(ctx, "RestoreBoot", vm, func(g *guest) error {
		g.image, g.boot = "", saved
		err := w.before("DeleteImage")
		g.uploaded = g.uploaded && err != nil
		return err
	})
}
