package service

import (
	"reflect"
	"slices"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func TestEveryMethodHasASafeguard(t *testing.T) {
	all := adminv1.File_admin_v1_admin_proto.Services().ByName("AdminService").Methods()
	for i := range all.Len() {
		m := all.Get(i)
		name := string(m.Name())
		options, _ := m.Options().(*descriptorpb.MethodOptions)
		readOnly := options.GetIdempotencyLevel() == descriptorpb.MethodOptions_NO_SIDE_EFFECTS
		row, classified := safeguards[name]
		switch {
		case !readOnly && !classified:
			t.Errorf("%s has no row in safeguards: say whether it can destroy data or widen rights", name)
		case readOnly && classified:
			t.Errorf("%s is read-only, and needs no row in safeguards", name)
		case row.guard == nil:
		case m.IsStreamingServer() || m.IsStreamingClient():
			t.Errorf("%s is a stream, which Gate does not see", name)
		case routes[name].forward != nil:
			t.Errorf("%s is forwarded before Gate sees it, so its author would be a node", name)
		case !reflect.ValueOf(&Service{}).MethodByName(name).IsValid():
			t.Errorf("%s has no handler that a request could run", name)
		}
	}
	for name := range safeguards {
		if all.ByName(protoreflect.Name(name)) == nil && name != methodDefaultRetention {
			t.Errorf("%s is no method of the schema", name)
		}
	}
}

func TestFailoversNeverWait(t *testing.T) {
	for _, name := range slices.Concat(urgentMethods, []string{"ReverseReplicate", "CleanupTest", "CancelJob", "CancelPlanRun", "ResumePlanRun", "CleanupPlanRun"}) {
		if safeguards[name].guard != nil {
			t.Errorf("%s is a step of a failover, and must not wait for a second person", name)
		}
	}
}
