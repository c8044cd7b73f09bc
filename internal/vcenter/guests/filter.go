package guests

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// filter returns the machines that are in a folder and have a tag. Either may be empty.
func filter(machines []*adminv1.VCenterMachine, folder, tag string) ([]*adminv1.VCenterMachine, error) {
	chosen := slices.Clone(machines)
	for _, f := range []struct {
		kind, wanted string
		of           func(*adminv1.VCenterMachine) []string
	}{{"folder", folder, foldersOf}, {"tag", tag, (*adminv1.VCenterMachine).GetTags}} {
		if f.wanted == "" {
			continue
		}
		known := map[string]bool{}
		for _, m := range machines {
			for _, path := range f.of(m) {
				known[path] = true
			}
		}
		path, err := resolve(f.kind, f.wanted, known)
		if err != nil {
			return nil, err
		}
		chosen = slices.DeleteFunc(chosen, func(m *adminv1.VCenterMachine) bool { return !slices.Contains(f.of(m), path) })
	}
	return chosen, nil
}

// foldersOf returns the folder of a machine, and all that contain it.
func foldersOf(m *adminv1.VCenterMachine) (paths []string) {
	for path := m.Folder; path != ""; path = path[:max(0, strings.LastIndex(path, "/"))] {
		paths = append(paths, path)
	}
	return paths
}

// resolve returns the one known path that is wanted or ends with it, in any case. A folder's path may lack the
// folder "vm" of its data centre, which the vSphere Client does not show.
func resolve(kind, wanted string, known map[string]bool) (string, error) {
	if known[wanted] {
		return wanted, nil
	}
	end := "/" + strings.ToLower(strings.Trim(wanted, "/"))
	found := slices.DeleteFunc(slices.Sorted(maps.Keys(known)), func(path string) bool {
		path = "/" + strings.ToLower(path)
		return !strings.HasSuffix(path, end) && !strings.HasSuffix(strings.Replace(path, "/vm/", "/", 1), end)
	})
	failure := &redoubt.Error{Op: "select the VMs of vCenter's " + kind, Object: wanted}
	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		failure.Err, failure.Hint = redoubt.NewRemoteError("no VM has this "+kind, redoubt.ErrNotFound), "run redoubt vcenter list to see the folders and tags"
		if kind == "tag" {
			failure.Hint += "; vCenter shows a tag only to a user with a global permission, or with one on the tag itself"
		}
	default:
		failure.Err, failure.Hint = fmt.Errorf("the name fits several %ss (%s): %w", kind, strings.Join(found, ", "), redoubt.ErrInvalid), "give one of them in full"
	}
	return "", failure
}
