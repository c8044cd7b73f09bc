package service

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	sitelink "github.com/redoubt-dr/redoubt/link"
	"github.com/redoubt-dr/redoubt/plan"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

// isSecret reports whether a field's value must stay out of the log. Mark such fields with
// debug_redact in the schema. The arguments and environment of scripts may hold passwords too, and
// so may a URL that was mistaken for a syslog address. A valid one is recorded as the new setting.
func isSecret(f protoreflect.FieldDescriptor) bool {
	o, _ := f.Options().(*descriptorpb.FieldOptions)
	return o.GetDebugRedact() || slices.Contains([]protoreflect.Name{"args", "env"}, f.Name()) || f.FullName() == "redoubt.admin.v1.ForwardEventsRequest.to"
}

// describe returns the fields that are set as NAME=VALUE, and reports whether it hid a secret.
func describe(m protoreflect.Message) (text string, secret bool) {
	value := func(f protoreflect.FieldDescriptor, v protoreflect.Value) string {
		switch {
		case f.FullName() == "redoubt.admin.v1.PutPlanRequest.text": // A plan that is refused may have an argument anywhere.
			secret = true
			return plan.Hidden
		case f.Kind() == protoreflect.BytesKind && (f.Name() == "path" || f.Name() == "text"):
			return string(v.Bytes())
		case f.Kind() == protoreflect.BytesKind:
			return fmt.Sprintf("(%d bytes)", len(v.Bytes()))
		case f.Kind() == protoreflect.EnumKind && f.Enum().Values().ByNumber(v.Enum()) != nil:
			return string(f.Enum().Values().ByNumber(v.Enum()).Name())
		case f.Kind() != protoreflect.MessageKind:
			return v.String()
		}
		switch x := v.Message().Interface().(type) {
		case *timestamppb.Timestamp:
			return x.AsTime().Format(time.RFC3339Nano)
		case *durationpb.Duration:
			return x.AsDuration().String()
		}
		inner, hid := describe(v.Message())
		secret = secret || hid
		return "{" + inner + "}"
	}
	var parts []string
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		var values []string
		switch v := m.Get(f); {
		case !m.Has(f), f.Name() == "group" && !strings.Contains(string(m.Descriptor().Name()), "Mapping"):
			continue
		case isSecret(f):
			values, secret = []string{"(hidden)"}, true
		case f.IsMap():
			for k, x := range v.Map().Range {
				values = append(values, k.String()+"="+value(f.MapValue(), x))
			}
			slices.Sort(values)
		case f.IsList():
			for j := range v.List().Len() {
				values = append(values, value(f, v.List().Get(j)))
			}
		default:
			values = []string{value(f, v)}
		}
		parts = append(parts, string(f.Name())+"="+strings.Join(values, ","))
	}
	return strings.Join(parts, " "), secret
}

// documentName returns the name in the policy or plan that a request stores.
func documentName(request any) string {
	switch r := request.(type) {
	case *adminv1.PutPolicyRequest:
		if p, err := policy.Parse(r.GetText()); err == nil {
			return p.Name
		}
	case *adminv1.PutPlanRequest:
		if p, err := plan.Parse(r.GetText(), nil); err == nil {
			return p.Name
		}
	}
	return ""
}

func pairs(m map[string]string) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, k+"="+m[k])
	}
	return strings.Join(parts, " ")
}

// setting returns the present value of what a request changes, or false if it changes no setting.
// A value that does not exist or cannot be read is empty.
func (s *Service) setting(ctx context.Context, request any) (string, bool) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	ctx, _ = cluster.ReadOnly(ctx)
	name := subject(request)
	switch request.(type) {
	case *adminv1.CreateGroupRequest, *adminv1.ChangeGroupRequest, *adminv1.DeleteGroupRequest:
		config, _ := s.GetConfig(ctx, &adminv1.GetConfigRequest{Group: name})
		if name == "" || len(config.GetGroups()) == 0 {
			return "", true
		}
		g, values := config.Groups[0], map[string]string{}
		for k, v := range g.Labels {
			values["label."+k] = v
		}
		for _, d := range g.Disks {
			values["disk."+d.Name] = d.Path
		}
		for k, v := range g.Settings {
			if v.From != "default" {
				values[k] = v.Value
			}
		}
		return pairs(values), true
	case *adminv1.SetAlertTimingRequest:
		all, err := s.ListAlerts(ctx, &adminv1.ListAlertsRequest{})
		return fmt.Sprintf("hold=%s repeat=%s", all.GetHold().AsDuration(), all.GetRepeat().AsDuration()), err == nil
	}
	if s.router.target == nil {
		return "", false
	}
	return s.siteSetting(ctx, name, request)
}

func (s *Service) siteSetting(ctx context.Context, name string, request any) (string, bool) {
	c := s.router.target.Node.Catalog()
	switch request.(type) {
	case *adminv1.SetRetentionRequest:
		if k, _, err := s.router.target.Store.Retention().State(redoubt.GroupID(name)); err == nil {
			return k.Policy.String(), true
		}
	case *adminv1.LockRetentionRequest, *adminv1.UnlockRetentionRequest:
		return describeLock(c, redoubt.GroupID(name)), true
	case *adminv1.SetLockSettingsRequest:
		v := c.LockSettings()
		return fmt.Sprintf("max=%s grace=%s interval=%s", timeline.FormatSpan(v.Max), timeline.FormatSpan(v.Grace), timeline.FormatSpan(v.Interval)), true
	case *adminv1.PutPolicyRequest, *adminv1.DeletePolicyRequest:
		p, _ := s.GetPolicy(ctx, &adminv1.GetPolicyRequest{Name: name + documentName(request)})
		return string(p.GetText()), true
	case *adminv1.PutPlanRequest, *adminv1.DeletePlanRequest:
		p, _ := c.RecoveryPlan(name + documentName(request))
		return string(plan.HideArguments(p.Text)), true
	case *adminv1.SetLinkRequest, *adminv1.DeleteLinkRequest:
		all, _ := sitelink.Limits(c)
		for _, l := range all {
			if l.Name == name {
				return strings.TrimSpace(l.Schedule + " " + pairs(l.Labels)), true
			}
		}
	case *adminv1.MapMachinesRequest:
		all, _ := s.ListMachineMappings(ctx, &adminv1.ListMachineMappingsRequest{})
		for _, m := range all.GetMappings() {
			if m.Group == name {
				return pairs(m.Values), true
			}
		}
	case *adminv1.LabelHostRequest, *adminv1.HostRequest, *adminv1.ApproveHostRequest:
		all, _ := s.ListHosts(ctx, &adminv1.ListHostsRequest{})
		for _, h := range all.GetHosts() {
			if h.Name == name || h.Alias == name || h.Role+"/"+h.Name == name {
				return strings.TrimSpace(h.Role + " " + h.State + " " + pairs(h.Labels)), true
			}
		}
		return "", false
	case *adminv1.SetArchiveRequest, *adminv1.RemoveArchiveRequest:
		return s.router.target.archiveSetting(), true
	case *adminv1.ConnectVCenterRequest, *adminv1.DisconnectVCenterRequest:
		return s.router.target.vcenterSetting(), true
	case *adminv1.ForwardEventsRequest:
		f, _ := events.GetForwarding(c)
		return f.To, true
	default:
		return "", false
	}
	return "", true
}
