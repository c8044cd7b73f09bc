package service

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// heldRequests answers about the calls that wait for a delay or for approval.
type heldRequests struct {
	site         *Target // nil without the role
	requestStore *requests.Store
}

func newHeldRequests(t *Target) *heldRequests {
	if t == nil {
		return &heldRequests{}
	}
	return &heldRequests{site: t, requestStore: requests.NewStore(t.Node)}
}

func (s *heldRequests) due(r *requests.Request) time.Time {
	return time.Now().Add(r.Delay - s.requestStore.Waited(r)).Round(time.Second)
}

func (s *heldRequests) describeRequest(u requests.Rules, r *requests.Request) (text, hint string) {
	return u.Describe(r, s.due(r))
}

func (s *heldRequests) heldRequest(u requests.Rules, r *requests.Request) *adminv1.HeldRequest {
	m := &adminv1.HeldRequest{Id: r.ID, Method: r.Method, Object: r.Object, Summary: r.Summary, Details: r.Details, By: r.By, Created: stamp(r.Created),
		State: string(r.State), Agreed: r.Agreed, Repeat: r.Repeat, Ended: stamp(r.Ended), Result: r.Result}
	if r.State == requests.Pending {
		missing, from := u.Missing(r)
		m.ApprovalsMissing, m.MayApprove, m.Expires = uint32(missing), from, stamp(s.due(r).Add(requests.Life))
		m.AgreedToSkip = r.AgreedToSkip
		if u.Delays(r) {
			m.Due = stamp(s.due(r))
			_, m.MaySkipDelay = u.MissingToSkip(r)
		}
	}
	return m
}

func (s *heldRequests) heldMessages(list ...*requests.Request) (out []*adminv1.HeldRequest, _ error) {
	u, err := requests.GetRules(s.site.Node.Catalog())
	for _, r := range list {
		out = append(out, s.heldRequest(u, r))
	}
	return out, err
}

// matching returns the requests that q asks for, from this node's copy of the catalog.
func (s *heldRequests) matching(q *adminv1.ListRequestsRequest) ([]*requests.Request, error) {
	all, err := s.requestStore.All()
	return slices.DeleteFunc(slices.Clone(all), func(r *requests.Request) bool {
		if q.GetId() != "" {
			return r.ID != q.GetId()
		}
		_, names := r.Groups[q.GetGroup()]
		affects := names || q.GetGroup() == "" || r.Method == methodDefaultRetention
		return !affects || !r.State.Open() && !q.GetEnded()
	}), err
}

// ListRequests lists them.
func (s *heldRequests) ListRequests(ctx context.Context, q *adminv1.ListRequestsRequest) (*adminv1.ListRequestsResponse, error) {
	if err := s.site.Node.Barrier(ctx); err != nil {
		return nil, err
	}
	list, err := s.matching(q)
	if err != nil {
		return nil, err
	}
	if q.GetId() != "" && len(list) == 0 {
		return nil, requests.NotFound("show request", q.GetId())
	}
	out, err := s.heldMessages(list...)
	return &adminv1.ListRequestsResponse{Requests: out}, err
}

// GetRetention also lists the pending requests that affect the group.
func (s *Service) GetRetention(ctx context.Context, q *adminv1.GetRetentionRequest) (*adminv1.GetRetentionResponse, error) {
	out, err := s.retention.GetRetention(ctx, q)
	if err != nil {
		return nil, err
	}
	list, _ := s.matching(&adminv1.ListRequestsRequest{Group: q.GetGroup()}) // Health reports unreadable documents.
	out.Requests, _ = s.heldMessages(list...)
	return out, nil
}

// ApproveRequest adds the caller's approval.
func (s *heldRequests) ApproveRequest(ctx context.Context, q *adminv1.ApproveRequestRequest) (*adminv1.ApproveRequestResponse, error) {
	who := person(ctx)
	if who == "" {
		return nil, &redoubt.Error{Op: "approve request", Object: q.GetId(), Err: fmt.Errorf("the local socket and the certificates of nodes do not identify a person: %w", redoubt.ErrDenied),
			Hint: "use the console, or your own certificate with --server https://HOST:PORT --identity DIR"}
	}
	approve := s.requestStore.Approve
	if q.GetSkipDelay() {
		approve = s.requestStore.SkipDelay
	}
	r, err := approve(ctx, q.GetId(), who)
	if err != nil {
		return nil, err
	}
	out, err := s.heldMessages(r)
	return &adminv1.ApproveRequestResponse{Request: out[0]}, err
}

// CancelRequest undoes or refuses one request, or all.
func (s *heldRequests) CancelRequest(ctx context.Context, q *adminv1.CancelRequestRequest) (_ *adminv1.CancelRequestResponse, err error) {
	by := s.author(ctx)
	reason := strings.TrimSuffix("cancelled by "+by+": "+q.GetReason(), ": ")
	list := make([]*requests.Request, 1)
	mayCancel := func(r *requests.Request) bool { return r.Subject[revokedSubject] != by }
	named, _ := s.requestStore.Get(q.GetId()) // Cancel reports an unreadable request.
	switch {
	case q.GetAll() == (q.GetId() != ""):
		err = &redoubt.Error{Op: "cancel request", Err: redoubt.ErrInvalid, Hint: "give either an ID or --all"}
	case q.GetAll():
		list, err = s.requestStore.CancelAll(ctx, mayCancel, by, reason)
	case named != nil && !mayCancel(named):
		err = &redoubt.Error{Op: "cancel request", Object: q.GetId(), Err: fmt.Errorf("%s may not cancel a request to end its own access: %w", by, redoubt.ErrDenied), Hint: "ask another operator"}
	default:
		list[0], err = s.requestStore.Cancel(ctx, q.GetId(), by, reason)
	}
	if err != nil {
		return nil, err
	}
	out := &adminv1.CancelRequestResponse{}
	if left, _ := s.requestStore.Find(func(r *requests.Request) bool { return r.State == requests.Pending && !mayCancel(r) }); left != nil && q.GetAll() {
		out.Warnings = []string{fmt.Sprintf("only another person can cancel request %s to %s", left.ID, left.Summary)}
	}
	for _, r := range list {
		if note := s.afterCancel(ctx, r); note != "" {
			out.Warnings = append(out.Warnings, note)
		}
	}
	out.Requests, err = s.heldMessages(list...)
	return out, err
}

// afterCancel restores a pin, or says which part of the original command is still in force.
func (s *heldRequests) afterCancel(ctx context.Context, r *requests.Request) string {
	g, gone := s.sameGroup(r)
	switch r.Method {
	case "UnprotectGroup":
		return fmt.Sprintf("group %[1]s is still unprotected; to replicate it again, run redoubt group protect %[1]s", g.ID)
	case "AcceptPolicy":
		return "the policies and labels are still changed, and the groups keep their stronger protection; see redoubt policy status"
	case methodDefaultRetention:
		return "change target.retention back, or the node makes the same request when it starts again"
	case "DeleteAlertChannel":
		return s.keepChannel(ctx, removedChannel(r))
	case "UnpinPoint":
		if gone == "" {
			return s.undoUnpin(ctx, &g, r.Subject["was"], r.Subject["pin"])
		}
	}
	return ""
}

// maxRequestNotices is how many pending requests a status names.
const maxRequestNotices = 5

// requestNotices describes the pending requests for a status: those of one group, or all. They are
// not reasons, because recovery works, and scripts that check the health must go on working.
func (s *heldRequests) requestNotices(group string) (out []health.Reason) {
	if s.site == nil {
		return nil
	}
	list, _ := s.matching(&adminv1.ListRequestsRequest{Group: group}) // Health reports unreadable documents.
	if len(list) == 0 {
		return nil
	}
	u, _ := requests.GetRules(s.site.Node.Catalog())
	for _, r := range list[:min(len(list), maxRequestNotices)] {
		if text, hint := s.describeRequest(u, r); r.Urgent {
			out = append(out, health.DeletionPending.New(text).WithHint(hint))
		} else {
			out = append(out, health.RequestPending.New(text).WithHint(hint))
		}
	}
	if more := len(list) - len(out); more > 0 {
		out = append(out, health.MoreRequestsPending.New(more))
	}
	return out
}
