package vcenter_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

const webUUID = "4210aabb-ccdd-eeff-0011-223344556677"

func web() vcentertest.Spec {
	return vcentertest.Spec{
		Name: "web 1", Folder: "Production/Web & Mail", BIOSUUID: webUUID, Firmware: "efi", SecureBoot: true,
		MACs: []string{"00:50:56:a1:00:01", "00:50:56:a1:00:02"}, DiskBytes: []int64{3 << 30, 1 << 30},
	}
}

// A bed is a simulator with two VMs that must be unchanged at the end of the test.
type bed struct {
	*vcentertest.Simulator
	t       *testing.T
	client  vcenter.Client
	image   string
	content []byte
}

func newBed(t *testing.T) *bed {
	b := &bed{Simulator: vcentertest.Start(t), t: t, image: filepath.Join(t.TempDir(), "rescue.iso"), content: bytes.Repeat([]byte("token"), 200_000)}
	b.client = b.Client()
	b.ok(os.WriteFile(b.image, b.content, 0o600))
	for _, ref := range b.AddVMs([]vcentertest.Spec{
		{Name: "web 1", Folder: "Staging", MACs: []string{"00:50:56:a1:00:03"}, Drive: true, On: true},
		{Name: "other", DiskBytes: []int64{1 << 30}, BootOrder: []string{"disk"}},
	}) {
		b.guard(ref)
	}
	return b
}

func (b *bed) ok(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *bed) equal(what string, got, want any) {
	b.t.Helper()
	if !reflect.DeepEqual(got, want) {
		b.t.Fatalf("%s:\n got %+v\nwant %+v", what, got, want)
	}
}

func (b *bed) state(ref vcenter.Ref) vcentertest.State {
	b.t.Helper()
	vms := b.VMs()
	i := slices.IndexFunc(vms, func(vm vcentertest.State) bool { return vm.Ref == ref })
	if i < 0 {
		b.t.Fatalf("VM %v is gone", ref)
	}
	return vms[i]
}

func (b *bed) guard(ref vcenter.Ref) {
	before := b.state(ref)
	b.t.Cleanup(func() { b.equal("another VM", b.state(ref), before) })
}

func (b *bed) describe(ref vcenter.Ref) vcenter.Description {
	b.t.Helper()
	d, err := b.client.Describe(b.t.Context(), ref)
	b.ok(err)
	return d
}

// expect returns a function that checks the results of an operation.
func (b *bed) expect(want ...vcenter.ChangeKind) func([]vcenter.Change, error) {
	return func(changes []vcenter.Change, err error) {
		b.t.Helper()
		b.ok(err)
		b.equal("changes", kinds(changes), want)
	}
}

func kinds(changes []vcenter.Change) (kinds []vcenter.ChangeKind) {
	for _, c := range changes {
		kinds = append(kinds, c.Kind)
	}
	return kinds
}

func (b *bed) bootsImage(ref vcenter.Ref) {
	b.t.Helper()
	vm := b.state(ref)
	content, err := os.ReadFile(vm.Image)
	b.ok(err)
	if vm.Power != vcenter.PoweredOn || vm.Drives != 1 || !bytes.Equal(content, b.content) || vm.BootOrder[0] != "cdrom" || !slices.Contains(vm.BootOrder, "disk") {
		b.t.Fatalf("the VM does not boot the image: power %s, %d drives, %d bytes, order %v", vm.Power, vm.Drives, len(content), vm.BootOrder)
	}
}

func (b *bed) restored(before vcentertest.State) {
	b.t.Helper()
	vm := b.state(before.Ref)
	b.equal("image, boot order and files", fmt.Sprint(vm.Image, vm.BootOrder, vm.Files), fmt.Sprint(before.Image, before.BootOrder, before.Files))
}

func TestLoginIsChecked(t *testing.T) {
	b := newBed(t)
	for _, form := range []string{"%s", "https://%s", "https://%s/sdk", " HTTPS://%s/ui/app/vm;nav=h "} {
		client := b.client
		client.Address = fmt.Sprintf(form, client.Address)
		about, err := client.Check(t.Context())
		b.ok(err)
		if about.Product != "VMware vCenter Server" || about.Version == "" || len(about.Missing)+len(about.MissingForCreate) > 0 {
			t.Errorf("%+v", about)
		}
	}
	b.equal("open sessions", b.Stats().Sessions, 0)

	b.SetFaults(vcentertest.Faults{Deny: []string{"System.Read", "Network.Assign", "VirtualMachine.Interact.PowerOn"}})
	about, err := b.client.Check(t.Context())
	b.ok(err)
	b.equal("missing", [][]string{about.Missing, about.MissingForCreate}, [][]string{{"VirtualMachine.Interact.PowerOn"}, {"Network.Assign"}})
}

func TestInventoryDescribesVMs(t *testing.T) {
	b := newBed(t)
	spec := web()
	spec.Name, spec.On, spec.HostName = "web 100%/a", true, "web1.example.com"
	spec.MACs[0] = strings.ToUpper(spec.MACs[0])
	spec.Addresses = []string{"192.0.2.7", "fe80::1", "-oProxyCommand=x", "2001:db8::7%a b", "2001:db8::7"}
	spec.Tags = []vcenter.Tag{{Category: "Backup", Name: "gold"}}
	ref := b.AddVM(spec)
	b.AddVMs([]vcentertest.Spec{{Name: "dc", GuestID: "windows2019srv_64Guest"}, {Name: "golden", Template: true}})
	inventory, err := b.client.Inventory(t.Context())
	b.ok(err)
	var lines []string
	for _, vm := range inventory.VMs {
		lines = append(lines, fmt.Sprint(vm.Path(), " ", vm.Windows, vm.Template, len(vm.Tags)))
	}
	b.equal("VMs", lines, []string{
		"/DC0/vm/dc true false 0", "/DC0/vm/golden false true 0", "/DC0/vm/other false false 0",
		"/DC0/vm/Production/Web & Mail/web 100%/a false false 1", "/DC0/vm/Staging/web 1 false false 0",
	})
	b.equal("VM", inventory.VMs[3], vcenter.VM{
		Ref: ref, GuestID: "debian12_64Guest", Name: spec.Name, Folder: "/DC0/vm/Production/Web & Mail", Power: vcenter.PoweredOn,
		MACs: web().MACs, Addresses: []string{"192.0.2.7", "2001:db8::7"}, HostName: spec.HostName, Tags: spec.Tags,
	})

	b.SetFaults(vcentertest.Faults{NoTags: true})
	inventory, err = b.client.Inventory(t.Context())
	if err != nil || len(inventory.VMs) != 5 || !strings.Contains(inventory.TagsError, "503") {
		t.Errorf("without tags: %d VMs, %q, %v", len(inventory.VMs), inventory.TagsError, err)
	}
}

func TestInventoryIsReadInPages(t *testing.T) {
	sim := vcentertest.Start(t)
	var specs []vcentertest.Spec
	for i := range 2000 {
		specs = append(specs, vcentertest.Spec{
			Name: fmt.Sprintf("vm%04d", i), Folder: fmt.Sprintf("team%03d", i/10), MACs: []string{fmt.Sprintf("00:50:56:80:%02x:%02x", i>>8, i&255)},
			Tags: []vcenter.Tag{{Category: "tier", Name: fmt.Sprint(i % 3)}},
		})
	}
	read := func(count int) vcentertest.Stats {
		sim.SetFaults(vcentertest.Faults{})
		inventory, err := sim.Client().Inventory(t.Context())
		if err != nil || len(inventory.VMs) != count {
			t.Fatalf("got %d of %d VMs: %v", len(inventory.VMs), count, err)
		}
		for i, vm := range inventory.VMs {
			if want := specs[i]; vm.Path() != "/DC0/vm/"+want.Folder+"/"+want.Name || !slices.Equal(vm.MACs, want.MACs) || !slices.Equal(vm.Tags, want.Tags) {
				t.Fatalf("got %+v, want %+v", vm, want)
			}
		}
		stats := sim.Stats()
		t.Logf("%d VMs: %d requests, %v", count, stats.Requests, stats.Methods)
		return stats
	}
	sim.AddVMs(specs[:200])
	few := read(200)
	sim.AddVMs(specs[200:])
	many := read(2000)
	if many.Methods["ContinueRetrievePropertiesEx"] < 3 || few.Requests > 20 || many.Requests > few.Requests+20 {
		t.Errorf("200 VMs took %+v, and 2,000 took %+v", few, many)
	}
}

func TestImageIsBootedAndRemoved(t *testing.T) {
	for _, drive := range []bool{false, true} {
		for _, running := range []bool{false, true} {
			t.Run(fmt.Sprintf("drive=%v,running=%v", drive, running), func(t *testing.T) {
				b, ctx, spec := newBed(t), t.Context(), web()
				if spec.On, spec.Drive = true, drive; drive {
					spec.BootOrder = []string{"ethernet", "disk", "cdrom"}
				}
				ref := b.AddVM(spec)
				before, saved := b.state(ref), b.describe(ref)
				changes, err := b.client.BootImage(ctx, ref, b.image)
				b.fails(err, vcenter.ErrRunning, "web 1 is running")
				b.equal("a running VM", []any{b.state(ref), len(changes)}, []any{before, 0})

				changes, err = b.client.PowerOff(ctx, ref)
				b.ok(err)
				b.equal("changes", changes, []vcenter.Change{{Kind: vcenter.ChangePowerOff, VM: ref, Name: "web 1"}})
				b.expect()(b.client.PowerOff(ctx, ref))
				b.expect(vcenter.ChangeUpload, vcenter.ChangeAttach, vcenter.ChangePowerOn)(b.client.BootImage(ctx, ref, b.image))
				b.expect()(b.client.BootImage(ctx, ref, b.image))
				b.bootsImage(ref)
				b.equal("image attached", []bool{saved.ImageAttached, b.describe(ref).ImageAttached}, []bool{false, true})

				b.SetPower(ref, running)
				b.refused(func() ([]vcenter.Change, error) { return b.client.PowerOn(ctx, ref) }, vcenter.ErrRefused, "would boot from the rescue image")
				b.expect(vcenter.ChangeRestoreBoot, vcenter.ChangeDeleteImage)(b.client.RestoreBoot(ctx, ref, saved.Boot))
				b.expect()(b.client.RestoreBoot(ctx, ref, saved.Boot))
				b.restored(before)
				after := b.describe(ref)
				b.equal("hardware and power", []any{after.Hardware, after.Power == vcenter.PoweredOn}, []any{saved.Hardware, running})
				if drive || !running {
					b.equal("boot settings", after.Boot, saved.Boot)
				}
				changes, err = b.client.PowerOn(ctx, ref)
				b.equal("power-on", []any{len(changes) == 0, b.state(ref).Power, err}, []any{running, vcenter.PoweredOn, nil})
				b.equal("open sessions", b.Stats().Sessions, 0)
			})
		}
	}
}

func TestDeletedVMIsCreatedAgain(t *testing.T) {
	for _, network := range []string{vcentertest.Network, vcentertest.Imported} {
		t.Run(network, func(t *testing.T) {
			b, ctx, spec := newBed(t), t.Context(), web()
			spec.Network, spec.InstanceUUID = network, "5010aabb-0000-0000-0000-000000000001"
			old := b.AddVM(spec)
			stored, err := json.Marshal(b.describe(old).Hardware)
			b.ok(err)
			var h vcenter.Hardware
			b.ok(json.Unmarshal(stored, &h))
			b.equal("recorded hardware",
				fmt.Sprintln(h.CPUs, h.CoresPerSocket, h.MemoryMiB, h.Version, h.SecureBoot, h.DiskUUIDs, h.Folder, h.ResourcePool, h.Cards[1].Network, h.Cards[1].Type, h.Cards[1].Slot),
				"4 2 1024 vmx-19 true true /DC0/vm/Production/Web & Mail /DC0/host/DC0_C0/Resources "+network+" vmxnet3 224\n")
			_, _, err = b.client.Create(ctx, h, "job-1")
			b.fails(err, vcenter.ErrAmbiguous, "already has the BIOS UUID")

			b.DeleteVM(old)
			_, err = b.client.Describe(ctx, old)
			b.fails(err, vcenter.ErrNoVM, old.InstanceUUID)
			moved := h
			moved.Folder += "/gone"
			_, _, err = b.client.Create(ctx, moved, "job-1")
			b.fails(err, vcenter.ErrRefused, "cannot find the folder "+moved.Folder)

			b.SetFaults(vcentertest.Faults{NoHost: true})
			b.fails(b.client.CheckCreate(ctx, h, "job-1"), vcenter.ErrRefused, "no host can run the VM", "maintenance mode")
			b.SetFaults(vcentertest.Faults{})
			b.ok(b.client.CheckCreate(ctx, h, "job-1"))
			b.equal("number of VMs after the check", len(b.VMs()), 2)

			ref, changes, err := b.client.Create(ctx, h, old.InstanceUUID)
			b.ok(err)
			b.equal("changes", changes, []vcenter.Change{{Kind: vcenter.ChangeCreate, VM: ref, Name: "web 1"}})
			vm := b.state(ref)
			b.equal("new VM", []any{vm.BIOSUUID, vm.MACs, vm.DiskBytes, vm.Firmware, vm.Power}, []any{webUUID, spec.MACs, spec.DiskBytes, "efi", vcenter.PoweredOff})
			b.equal("hardware", b.describe(ref).Hardware, h)

			b.SetFaults(vcentertest.Faults{NoHost: true})
			b.ok(b.client.CheckCreate(ctx, h, old.InstanceUUID)) // The VM needs no second place.
			b.SetFaults(vcentertest.Faults{})
			again, changes, err := b.client.Create(ctx, h, old.InstanceUUID)
			b.expect()(changes, err)
			b.equal("second call", []any{again, len(b.VMs())}, []any{ref, 3})
			b.refused(func() ([]vcenter.Change, error) { return b.client.PowerOn(ctx, old) }, vcenter.ErrNoVM, old.InstanceUUID)
			old.InstanceUUID = "5010aabb-0000-0000-0000-000000000002"
			b.refused(func() ([]vcenter.Change, error) { return b.client.PowerOn(ctx, old) }, vcenter.ErrAmbiguous, "another one, web 1, has its BIOS UUID")
			_, _, err = b.client.Create(ctx, h, "job-2")
			b.fails(err, vcenter.ErrAmbiguous, "already has the BIOS UUID")
			b.expect(vcenter.ChangeUpload, vcenter.ChangeAttach, vcenter.ChangePowerOn)(b.client.BootImage(ctx, ref, b.image))
			b.bootsImage(ref)
		})
	}
}

func TestRecordHasWhatANewVMNeedsOrLoses(t *testing.T) {
	b, spec := newBed(t), web()
	spec.Network, spec.Snapshot, spec.Extras = vcentertest.Opaque, true, vcenter.Extras{Encrypted: true, TPM: true, RawDisks: 1}
	old := b.AddVM(spec)
	h := b.describe(old).Hardware
	b.equal("extras, network, and the disk with a snapshot", []any{*h.Extras, h.Cards[0].Network, h.Disks[1].Thin}, []any{spec.Extras, vcentertest.Opaque, true})
	b.DeleteVM(old)
	ref, _, err := b.client.Create(t.Context(), h, "job")
	b.ok(err)
	b.equal("the port group with which the simulator implements the opaque network", b.describe(ref).Hardware.Cards[0].Network, vcentertest.Imported)

	b.SetFaults(vcentertest.Faults{HiddenNetworks: true})
	h = b.describe(ref).Hardware
	b.equal("cards without a network", h.UnknownNetworks(), spec.MACs)
	b.fails(b.client.CheckCreate(t.Context(), h, "other job"), vcenter.ErrRefused, spec.MACs[0])
}

func TestLostAnswerDoesNotCreateASecondVM(t *testing.T) {
	b := newBed(t)
	ref := b.AddVM(web())
	h := b.describe(ref).Hardware
	create := func(faults vcentertest.Faults) vcentertest.Stats {
		b.DeleteVM(ref)
		b.SetFaults(faults)
		var err error
		ref, _, err = b.client.Create(t.Context(), h, "job")
		b.ok(err)
		return b.Stats()
	}
	call := slices.Index(create(vcentertest.Faults{}).Calls, "CreateVM_Task") + 1
	stats := create(vcentertest.Faults{SlowCreate: true, FailAt: call, Failure: vcentertest.BadGateway, FailAfter: true})
	b.equal("failed call, creations and VMs", []any{stats.Calls[call-1], stats.Methods["CreateVM_Task"], len(b.VMs())}, []any{"CreateVM_Task", 1, 3})
}
