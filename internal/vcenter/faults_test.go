package vcenter_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

func (b *bed) fails(err error, cause vcenter.Cause, texts ...string) {
	b.t.Helper()
	e, ok := errors.AsType[*redoubt.Error](err)
	if !ok || !errors.Is(err, cause) || e.Hint == "" || strings.Contains(err.Error()+e.Hint, vcentertest.Password) {
		b.t.Fatalf("got %v, want %v with a hint", err, cause)
	}
	for _, text := range texts {
		if !strings.Contains(err.Error(), text) {
			b.t.Errorf("%q does not contain %q", err, text)
		}
	}
	b.t.Logf("%v\nhint: %s", err, e.Hint)
}

// refused checks that an operation fails for the cause, and changes no VM at all.
func (b *bed) refused(operation func() ([]vcenter.Change, error), cause vcenter.Cause, texts ...string) {
	b.t.Helper()
	before := b.VMs()
	changes, err := operation()
	b.fails(err, cause, texts...)
	b.equal("changes", len(changes), 0)
	b.equal("VMs", b.VMs(), before)
}

func TestErrorsNameTheirCause(t *testing.T) {
	type faults = vcentertest.Faults
	b, ctx := newBed(t), t.Context()
	running := b.AddVM(vcentertest.Spec{Name: "db", On: true})
	stopped := b.AddVM(web())
	hardware := b.describe(stopped).Hardware
	hardware.Name, hardware.BIOSUUID = "new", "42100000-0000-0000-0000-000000000001"
	powerOff := func() ([]vcenter.Change, error) { return b.client.PowerOff(ctx, running) }
	boot := func() ([]vcenter.Change, error) { return b.client.BootImage(ctx, stopped, b.image) }
	restore := func() ([]vcenter.Change, error) {
		return b.client.RestoreBoot(ctx, running, vcenter.Boot{Order: []vcenter.BootDevice{{Type: "cdrom"}}})
	}
	create := func() ([]vcenter.Change, error) {
		_, changes, err := b.client.Create(ctx, hardware, "job")
		return changes, err
	}
	check := func(f faults, cause vcenter.Cause, text string, operations ...func() ([]vcenter.Change, error)) {
		t.Helper()
		for _, operation := range operations {
			b.SetFaults(f)
			b.refused(operation, cause, text)
		}
	}
	check(faults{OtherPassword: true}, vcenter.ErrLogin, "password of "+vcentertest.User, powerOff, boot, restore, create)
	check(faults{OtherCertificate: true}, vcenter.ErrCertificate, "certificate has changed", powerOff, boot, restore, create)
	b.equal("requests to a server with another certificate", b.Stats().Requests, 0)
	check(faults{ExpireAlways: true}, vcenter.ErrExpired, "expired", powerOff, boot, restore, create)
	check(faults{DatastoreFull: true}, vcenter.ErrNoSpace, vcentertest.Datastore+" is too full", boot, create)
	check(faults{FullDuringUpload: true}, vcenter.ErrNoSpace, vcentertest.Datastore+" is too full", boot)
	check(faults{DenyUpload: true}, vcenter.ErrPrivilege, "to upload", boot)
	check(faults{Disconnected: true}, vcenter.ErrHostDown, "disconnected", powerOff, boot, restore)
	check(faults{Deny: vcenter.Privileges()}, vcenter.ErrPrivilege, "VirtualMachine.Interact.PowerOff", powerOff)
	for _, privilege := range vcenter.Privileges() {
		check(faults{Deny: []string{privilege}}, vcenter.ErrPrivilege, privilege, boot)
		if f := b.describe(stopped).CannotBoot; f == nil || !strings.Contains(f.Message, privilege) {
			t.Errorf("without %s, the description says %v", privilege, f)
		}
	}
	for _, privilege := range vcenter.CreatePrivileges() {
		check(faults{Deny: []string{privilege}}, vcenter.ErrPrivilege, privilege, create)
	}

	b.SetFaults(faults{})
	b.equal("reason against a boot", b.describe(stopped).CannotBoot, (*vcenter.Failure)(nil))
	right := running
	running.BIOSUUID = webUUID
	check(faults{}, vcenter.ErrAmbiguous, "instead of "+webUUID, powerOff, restore)
	running = right
	twins := b.AddVMs([]vcentertest.Spec{{Name: "db clone", BIOSUUID: running.BIOSUUID, On: true}, {Name: "web clone", BIOSUUID: webUUID}})
	check(faults{}, vcenter.ErrAmbiguous, "same BIOS UUID "+running.BIOSUUID+": /DC0/vm/db, /DC0/vm/db clone", powerOff, restore)
	hardware.BIOSUUID = webUUID
	check(faults{}, vcenter.ErrAmbiguous, "same BIOS UUID "+webUUID, boot, create)
	b.DeleteVM(twins[0])
	twin := b.AddVM(vcentertest.Spec{Name: "db copy", InstanceUUID: running.InstanceUUID, On: true})
	check(faults{}, vcenter.ErrAmbiguous, "same instance UUID", powerOff, restore)

	b.DeleteVM(twin)
	b.AddVM(vcentertest.Spec{Name: "db template", BIOSUUID: running.BIOSUUID, Template: true})
	b.expect(vcenter.ChangePowerOff)(powerOff())
}

func TestCertificateIsVerified(t *testing.T) {
	b, ctx := newBed(t), t.Context()
	client := b.client
	client.Fingerprint = ""
	_, err := client.Check(ctx)
	b.fails(err, vcenter.ErrCertificate, "not trusted", b.Connection.Fingerprint)

	client.CA = vcentertest.Start(t).CA
	_, err = client.Check(ctx)
	b.fails(err, vcenter.ErrCertificate, "not trusted")
	client.CA = "text"
	_, err = client.Check(ctx)
	b.fails(err, vcenter.ErrInvalid, "no certificate")
	client.CA = b.CA
	misnamed := client
	misnamed.Address = strings.Replace(client.Address, "127.0.0.1", "localhost", 1)
	_, err = misnamed.Check(ctx)
	b.fails(err, vcenter.ErrCertificate, "localhost")
	b.equal("requests to a server that is not trusted", b.Stats().Requests, 0)

	b.SetFaults(vcentertest.Faults{OtherCertificate: true})
	_, err = client.Check(ctx)
	b.ok(err)
	client.Fingerprint = b.Connection.Fingerprint
	_, err = client.Check(ctx)
	b.fails(err, vcenter.ErrCertificate, "has changed")
}

func TestOtherServersAreNamed(t *testing.T) {
	b := newBed(t)
	var status, requests atomic.Int32
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.Header().Set("Location", "https://"+b.Connection.Address+"/sdk")
		w.WriteHeader(int(status.Load()))
	}))
	defer server.Close()
	client := b.client
	client.Address, client.Fingerprint = server.URL, vcenter.FingerprintOf(server.Certificate().Raw)
	for _, code := range []int32{http.StatusTemporaryRedirect, http.StatusFound, http.StatusNotFound, http.StatusServiceUnavailable} {
		status.Store(code)
		if _, err := client.Check(t.Context()); code == http.StatusFound {
			b.fails(err, vcenter.ErrInvalid, "redirects are not followed")
		} else {
			b.fails(err, vcenter.ErrUnreachable, "does not answer like a vCenter", fmt.Sprint(code))
		}
	}
	b.equal("requests here, and at the target of the redirect", []int{int(requests.Load()), b.Stats().Requests}, []int{4, 0})
	server.Close()
	_, err := client.Check(t.Context())
	b.fails(err, vcenter.ErrUnreachable, "connection refused")
}

func TestHungVCenterIsGivenUp(t *testing.T) {
	b := newBed(t)
	ref := b.AddVM(vcentertest.Spec{Name: "db", On: true})
	for _, faults := range []vcentertest.Faults{{Hang: true}, {HangAt: 2}} {
		b.SetFaults(faults)
		b.refused(func() ([]vcenter.Change, error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return b.client.PowerOff(ctx, ref)
		}, vcenter.ErrUnreachable, "did not answer in time")
	}
}

// eachRequest takes a VM through all operations of a failback, again and again. Each time it passes
// them to run with the next number of a request, until none makes that many requests.
func eachRequest(b *bed, run func(request int, want []vcenter.ChangeKind, operation func(context.Context) ([]vcenter.Change, error))) {
	ref := b.AddVM(web())
	hardware := b.describe(ref).Hardware
	for request, more := 1, true; more; request++ {
		more = false
		step := func(operation func(context.Context) ([]vcenter.Change, error), want ...vcenter.ChangeKind) {
			run(request, want, func(ctx context.Context) ([]vcenter.Change, error) {
				defer func() { more = more || b.Stats().Requests >= request }()
				return operation(ctx)
			})
			b.SetFaults(vcentertest.Faults{})
		}
		b.DeleteVM(ref)
		step(func(ctx context.Context) (changes []vcenter.Change, err error) {
			ref, changes, err = b.client.Create(ctx, hardware, fmt.Sprint("job", request))
			return changes, err
		}, vcenter.ChangeCreate)
		b.equal("number of VMs", len(b.VMs()), 3)
		before, saved := b.state(ref), b.describe(ref).Boot
		step(func(ctx context.Context) ([]vcenter.Change, error) { return b.client.BootImage(ctx, ref, b.image) },
			vcenter.ChangeUpload, vcenter.ChangeAttach, vcenter.ChangePowerOn)
		b.bootsImage(ref)
		step(func(ctx context.Context) ([]vcenter.Change, error) { return b.client.RestoreBoot(ctx, ref, saved) },
			vcenter.ChangeRestoreBoot, vcenter.ChangeDeleteImage)
		b.restored(before)
		step(func(ctx context.Context) ([]vcenter.Change, error) { return b.client.PowerOff(ctx, ref) }, vcenter.ChangePowerOff)
		b.equal("power", b.state(ref).Power, vcenter.PoweredOff)
		b.equal("power-ons", b.state(ref).PowerOns, 1)
		step(func(ctx context.Context) ([]vcenter.Change, error) {
			inventory, err := b.client.Inventory(ctx)
			if err == nil && (len(inventory.VMs) != 3 || inventory.VMs[1].Ref != ref) {
				err = fmt.Errorf("wrong inventory: %+v", inventory)
			}
			return nil, err
		})
	}
}

func TestLoginExpiresAtEachRequest(t *testing.T) {
	b := newBed(t)
	eachRequest(b, func(request int, want []vcenter.ChangeKind, operation func(context.Context) ([]vcenter.Change, error)) {
		b.SetFaults(vcentertest.Faults{ExpireAt: request})
		changes, err := operation(t.Context())
		if err != nil || slices.ContainsFunc(want, func(k vcenter.ChangeKind) bool { return !slices.Contains(kinds(changes), k) }) {
			t.Fatalf("request %d: got %v, want %v: %v", request, changes, want, err)
		}
	})
}

func TestOperationsResumeAfterEachRequest(t *testing.T) {
	b, reportedDespiteError := newBed(t), false
	eachRequest(b, func(request int, want []vcenter.ChangeKind, operation func(context.Context) ([]vcenter.Change, error)) {
		b.SetFaults(vcentertest.Faults{HangAt: request})
		ctx, cancel := context.WithCancel(t.Context())
		watched := make(chan struct{})
		go func() {
			defer close(watched)
			for ctx.Err() == nil && !b.Stats().Hanging {
				time.Sleep(2 * time.Millisecond)
			}
			cancel()
		}()
		changes, err := operation(ctx)
		cancel()
		<-watched
		reportedDespiteError = reportedDespiteError || err != nil && len(changes) > 0
		if err != nil && !errors.Is(err, context.Canceled) {
			t.Fatalf("request %d of %v: %v", request, want, err)
		}
		interrupted := b.Stats().Hanging
		b.SetFaults(vcentertest.Faults{})
		if interrupted {
			_, err = operation(t.Context())
		}
		if err != nil {
			t.Fatalf("after request %d of %v: %v", request, want, err)
		}
	})
	if !reportedDespiteError {
		t.Error("no interrupted operation reported its changes")
	}
}
