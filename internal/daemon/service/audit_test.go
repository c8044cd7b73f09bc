package service

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// A method escapes the audit only if the schema marks it as free of side effects, so that mark must
// be limited to questions. Fields that look like secrets must be marked too.
func TestEveryActionIsAudited(t *testing.T) {
	question := regexp.MustCompile(`^(Get|List|Watch|Resolve|Check|Probe|Preview|Predict|Explain|Validate|PlanRetention|VerifyEvents|Diagnose)`)
	content := regexp.MustCompile(`File|Tree|ReadPoint|StreamBranch|Seed`)
	secret := regexp.MustCompile(`^(password|token|secret|url)$`)
	var checkFields func(protoreflect.MessageDescriptor)
	checkFields = func(m protoreflect.MessageDescriptor) {
		for i := range m.Fields().Len() {
			if f := m.Fields().Get(i); secret.MatchString(string(f.Name())) && !isSecret(f) {
				t.Errorf("%s needs the option debug_redact", f.FullName())
			} else if f.Message() != nil {
				checkFields(f.Message())
			}
		}
	}
	methods := adminv1.File_admin_v1_admin_proto.Services().Get(0).Methods()
	for i := range methods.Len() {
		m := methods.Get(i)
		o, _ := m.Options().(*descriptorpb.MethodOptions)
		if audited(context.Background(), connect.Spec{IdempotencyLevel: connect.IdempotencyLevel(o.GetIdempotencyLevel())}) {
			checkFields(m.Input())
		} else if name := string(m.Name()); !question.MatchString(name) || content.MatchString(name) {
			t.Errorf("%s is not audited", name)
		}
	}
}

type silentStream struct{ connect.StreamingHandlerConn }

func (silentStream) Receive(any) error { return nil }
func (silentStream) Send(any) error    { return nil }

func TestFileRequestsAreRecordedWithGroupPointAndPath(t *testing.T) {
	for _, c := range []struct {
		request, progress, content any
		want                       string
	}{
		{&adminv1.ReadTreeRequest{Group: "db", Point: "latest", Path: []byte("/data/etc")},
			&adminv1.ReadTreeResponse{Part: &adminv1.ReadTreeResponse_Progress{Progress: "starting libguestfs"}},
			&adminv1.ReadTreeResponse{Part: &adminv1.ReadTreeResponse_Header{Header: &adminv1.TreeHeader{Point: "1:7"}}},
			"group/db: point=latest path=/data/etc: recovery point 1:7"},
		{&adminv1.ListFileVersionsRequest{Group: "db", Path: []byte("/data/a")},
			&adminv1.ListFileVersionsResponse{Progress: "examining"},
			&adminv1.ListFileVersionsResponse{Versions: []*adminv1.FileVersion{{FirstPoint: "1:2", Point: "1:4"}, {FirstPoint: "1:5", Point: "1:9"}}},
			"group/db: path=/data/a: recovery points 1:2 to 1:9"},
	} {
		var got []string
		s := &auditedStream{StreamingHandlerConn: silentStream{}}
		s.record = func(response any, _ error) {
			e := action(t.Context(), "Method", s.request)
			got = append(got, e.Object+": "+e.New+": "+resultOf(response))
		}
		if err := errors.Join(s.Receive(c.request), s.Send(c.progress), s.Send(c.content)); err != nil || len(got) != 1 || got[0] != c.want {
			t.Errorf("recorded %q, want %q; error: %v", got, c.want, err)
		}
	}
}

// Connect receives a second time to find the end of a request.
func TestAStreamKeepsItsRequest(t *testing.T) {
	s := &auditedStream{StreamingHandlerConn: silentStream{}}
	for _, group := range []string{"db", ""} {
		if err := s.Receive(&adminv1.ReadPointRequest{Group: group}); err != nil {
			t.Fatal(err)
		}
	}
	if got := objectOf("ReadPoint", s.request); got != "group/db" {
		t.Errorf("the object is %q", got)
	}
}

func TestSecretsAreNotRecorded(t *testing.T) {
	for _, request := range []any{
		&adminv1.RunPlanScriptRequest{Script: "dns", Args: []string{"hunter2"}, Env: []string{"KEY=hunter2"}},
		&adminv1.PutAlertChannelRequest{Name: "ops", Url: "https://example.org/hunter2", Key: "hunter2", Password: "hunter2"},
		&adminv1.ForwardEventsRequest{To: "https://logs.example.org/?token=hunter2"},
		&adminv1.RotateAuthorityRequest{Authority: []byte("hunter2")},
	} {
		if e := action(t.Context(), "Method", request); e.New == "" || strings.Contains(e.New, "hunter2") {
			t.Errorf("%T is recorded as %q", request, e.New)
		}
	}
}
