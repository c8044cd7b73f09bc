package vsphere

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/vmware/govmomi/fault"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

const (
	hintVersions = "check that " + vcenter.ProgramName + " has the same version as redoubtd"
	hintTasks    = "look at the VM's tasks and events in the vSphere Client, and try again"
	hintForeign  = "if that VM is the server, boot it from the rescue image; otherwise give it a new BIOS UUID (uuid.bios)"
	hintBusy     = "try again in a few minutes, and check that vCenter's services are running"
	hintSpace    = "free some space on the datastore, and try again"
)

func fail(cause vcenter.Cause, hint, format string, args ...any) *vcenter.Failure {
	return &vcenter.Failure{Cause: cause, Message: fmt.Sprintf(format, args...), Hint: hint}
}

func denied(err error) bool { return fault.Is(err, &types.NoPermission{}) }

// An httpStatus is govmomi's error for an answer that is not SOAP. It comes from the proxy in front of
// vCenter's services, so the call may or may not have reached them.
type httpStatus interface {
	error
	Temporary() bool
}

// passing reports whether an error may go away by itself, and leaves open what the call has done.
func (s *session) passing(err error) bool { return errors.Is(s.explain(err), redoubt.ErrUnavailable) }

func (s *session) lacks(privileges []string, object string) *vcenter.Failure {
	return fail(vcenter.ErrPrivilege, "add it to the user's role in vCenter, and let that role apply to the object",
		"user %s lacks the privilege %s on %s", s.user.Username(), strings.Join(privileges, " and "), object)
}

// explain finds the cause of an error, and a hint.
func (s *session) explain(err error) *vcenter.Failure {
	if f, ok := errors.AsType[*vcenter.Failure](err); ok {
		return f
	}
	var f *vcenter.Failure
	fault.In(err, func(reason types.BaseMethodFault, _ string, _ []types.LocalizableMessage) bool {
		f = s.explainFault(reason)
		return f != nil
	})
	if f != nil {
		return f
	}
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err
	}
	if _, ok := errors.AsType[net.Error](err); ok || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fail(vcenter.ErrUnreachable, "check that vCenter is running, and that this node can reach it without a proxy", "cannot reach vCenter: %v", err)
	}
	if _, ok := errors.AsType[httpStatus](err); ok {
		return fail(vcenter.ErrBusy, hintBusy, "vCenter answers with the status %v", err)
	}
	return fail(vcenter.ErrRefused, hintTasks, "vCenter reports: %v", err)
}

func (s *session) explainFault(reason types.BaseMethodFault) *vcenter.Failure {
	switch r := reason.(type) {
	case *types.InvalidLogin:
		return fail(vcenter.ErrLogin, `run "redoubt vcenter connect" with the current password; the user name includes the domain, as in redoubt@vsphere.local`,
			"vCenter rejects the user name or password of %s, or the account has expired or is locked", s.user.Username())
	case *types.PasswordExpired:
		return fail(vcenter.ErrLogin, `set a new password in vCenter, and run "redoubt vcenter connect" again`, "the password of %s has expired", s.user.Username())
	case *types.NotAuthenticated:
		return fail(vcenter.ErrExpired, "check that the account is still valid and that nothing in vCenter terminates its sessions, and try again",
			"the login of %s expired, and logging in again did not help", s.user.Username())
	case *types.NoPermission:
		privileges, object := []string{r.PrivilegeId}, "the object"
		for _, missing := range r.MissingPrivileges {
			privileges = append(privileges, missing.PrivilegeIds...)
		}
		if r.Object != nil {
			object = r.Object.Type + " " + r.Object.Value
		}
		slices.Sort(privileges)
		return s.lacks(slices.DeleteFunc(slices.Compact(privileges), func(p string) bool { return p == "" }), object)
	case types.BaseTaskInProgress, *types.ConcurrentAccess:
		return fail(vcenter.ErrBusy, hintTasks, "vCenter is busy with another task, such as a snapshot or a migration of the VM")
	case types.BaseHostCommunication, types.BaseTimedout:
		return fail(vcenter.ErrBusy, hintTasks, "vCenter got no answer from the VM's host")
	case *types.NoDiskSpace:
		return fail(vcenter.ErrNoSpace, hintSpace, "datastore %s is full", r.Datastore)
	case *types.InsufficientStorageSpace:
		return fail(vcenter.ErrNoSpace, hintSpace, "the datastore is full")
	case *types.RestrictedVersion:
		return fail(vcenter.ErrRefused, "assign a paid licence to the host", "the host's licence does not allow changes through the API")
	case *types.DuplicateName:
		return fail(vcenter.ErrAmbiguous, "if an earlier attempt is still creating it, try again later; otherwise rename that VM", "the folder already contains a VM named %s", r.Name)
	}
	return nil
}
