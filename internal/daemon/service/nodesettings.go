package service

// This file finds the stored settings that name a node, for its replacement or removal.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/plan"
)

// A settingEdit makes a setting name another node.
type settingEdit struct {
	setting string // such as "plan shop"
	apply   func(context.Context) error
}

func (s *nodes) plansNaming(node string) []catalog.RecoveryPlan {
	if node == "" {
		return nil
	}
	return s.plans.state.plansThat(func(p *plan.Plan) bool { return p.NamesNode(node) })
}

// mappingsNaming returns the groups whose VMs must run on the node. "" stands for all groups.
func (s *nodes) mappingsNaming(node string) []string {
	all, _ := dispatch.ExportMappings(s.target.Node.Catalog()) // Health reports a document that cannot be read.
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(group string) bool { return node == "" || all[group]["runner"] != node })
}

func mappingName(group string) string {
	if group == "" {
		return "the VM mapping of all groups"
	}
	return "the VM mapping of group " + group
}

// settingsNaming describes the plans and mappings that name a node.
func (s *nodes) settingsNaming(node string) (settings []string) {
	for _, rp := range s.plansNaming(node) {
		settings = append(settings, "plan "+rp.Name)
	}
	for _, group := range s.mappingsNaming(node) {
		settings = append(settings, mappingName(group))
	}
	return settings
}

// successorEdits returns the edits that put a new node in the place of an old one, and warnings about
// what only an operator can do. It changes nothing.
func (s *nodes) successorEdits(ctx context.Context, old, with string) (edits []settingEdit, warnings []string) {
	var moved []plan.ScriptAt
	for _, rp := range s.plansNaming(old) {
		p, _ := s.plans.state.parse(rp) // plansNaming has read it.
		for _, at := range p.Scripts() {
			if there := (plan.ScriptAt{Node: with, Script: at.Script}); at.Node == old && !slices.Contains(moved, there) {
				moved = append(moved, there)
			}
		}
		text, err := plan.RenameNode(rp.Text, old, with)
		if err != nil {
			warnings = append(warnings, stillNames("plan "+rp.Name, old, err))
			continue
		}
		edits = append(edits, settingEdit{"plan " + rp.Name, func(ctx context.Context) error { return s.replacePlan(ctx, rp, text) }})
	}
	for _, group := range s.mappingsNaming(old) {
		edits = append(edits, settingEdit{mappingName(group), func(ctx context.Context) error {
			return s.target.Dispatcher.Map(ctx, redoubt.GroupID(group), runner.Mapping{"runner": with}, nil)
		}})
	}
	for _, disk := range s.target.Shares.WithPortalOn(old) {
		warnings = append(warnings, fmt.Sprintf("the share of %s has an address for %s; run redoubt disk share again with --portal %s=ADDRESS", disk, old, with))
	}
	return edits, append(warnings, s.lackingScripts(ctx, with, moved)...)
}

// lackingScripts describes the scripts of plans that a node cannot run.
func (s *nodes) lackingScripts(ctx context.Context, node string, wanted []plan.ScriptAt) []string {
	found, warnings := s.plans.findScripts(ctx, s.target.planNames(), wanted)
	s.plans.state.noteScripts(found)
	for _, at := range wanted {
		if err := found[at]; err != nil {
			warnings = append(warnings, fmt.Sprintf("plans need the script %s on %s: %v", at.Script, node, err))
		}
	}
	return warnings
}

// replacePlan stores a new text, unless the plan has changed meanwhile.
func (s *nodes) replacePlan(ctx context.Context, rp catalog.RecoveryPlan, text []byte) error {
	now := time.Now()
	if err := s.target.ensure(ctx, catalog.PutRecoveryPlan{Name: rp.Name, Text: text, Replaces: rp.Version, By: caller(ctx), Now: now.UnixNano()}); err != nil {
		return err
	}
	s.node.Events.Record(events.Event{Time: now, Kind: events.KindAction, Person: caller(ctx), Action: "PutPlan", Object: "plan/" + rp.Name,
		Old: string(plan.HideArguments(rp.Text)), New: string(plan.HideArguments(text)), Outcome: events.OK})
	return nil
}

func stillNames(setting, node string, why error) string {
	return fmt.Sprintf("%s still names %s, and needs to be edited: %v", setting, node, why)
}
