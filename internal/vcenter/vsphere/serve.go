// Package vsphere implements the operations of package vcenter with govmomi. Only the program
// redoubt-vcenter imports it.
package vsphere

import (
	"context"
	"encoding/json"
	"io"

	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// Serve reads one request, performs it, and writes the replies. It reports whether it succeeded.
func Serve(ctx context.Context, in io.Reader, out io.Writer) bool {
	encoder := json.NewEncoder(out)
	s := &session{report: func(c vcenter.Change) { _ = encoder.Encode(vcenter.Reply{Change: &c}) }}
	defer s.logout(ctx) // The result is written first, so that it survives a logout that hangs.
	reply, err := s.serve(ctx, in)
	if err != nil {
		reply = vcenter.Reply{Failure: s.explain(err)}
	}
	reply.Done = true
	return encoder.Encode(reply) == nil && err == nil
}

func (s *session) serve(ctx context.Context, in io.Reader) (reply vcenter.Reply, err error) {
	var request vcenter.Request
	if err := json.NewDecoder(in).Decode(&request); err != nil {
		return reply, fail(vcenter.ErrInvalid, hintVersions, "cannot decode the request: %v", err)
	}
	if s.trust, err = newTrust(request.Connection); err != nil {
		return reply, err
	}
	if err := s.open(ctx, request.Connection); err != nil {
		return reply, err
	}
	reply, err = s.perform(ctx, request)
	if s.renew(ctx, err) {
		return s.perform(ctx, request)
	}
	return reply, err
}

func (s *session) perform(ctx context.Context, request vcenter.Request) (reply vcenter.Reply, err error) {
	switch request.Operation {
	case vcenter.OpCheck:
		reply.About, err = s.check(ctx)
	case vcenter.OpInventory:
		reply.Inventory, err = s.inventory(ctx)
	case vcenter.OpDescribe:
		reply.Description, err = s.describe(ctx, request.VM)
	case vcenter.OpPowerOff:
		err = s.powerOff(ctx, request.VM)
	case vcenter.OpPowerOn:
		err = s.powerOn(ctx, request.VM)
	case vcenter.OpBootImage:
		err = s.bootImage(ctx, request.VM, request.Image)
	case vcenter.OpRestoreBoot:
		err = s.restoreBoot(ctx, request.VM, request.Boot)
	case vcenter.OpCreate:
		reply.VM, err = s.create(ctx, request.Hardware, request.Key)
	case vcenter.OpCheckCreate:
		if _, found, _ := s.created(ctx, request.Hardware, request.Key); !found { // A cancelled job may have left the VM.
			_, err = s.prepareCreation(ctx, request.Hardware, request.Key)
		}
	default:
		err = fail(vcenter.ErrInvalid, hintVersions, "unknown operation %q", request.Operation)
	}
	return reply, err
}
