package guestfs

import (
	"errors"
	"path"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// Find returns the files below top whose names contain text, ignoring case. Their names are their
// paths from top. Directories that are nearer to top are searched first, and unreadable ones are
// passed over. The search ends early, with complete unset, when it has found maxFound files or
// examined maxExamined, or when stop returns true.
func Find(top Node, text string, maxFound, maxExamined int, stop func() bool) (found []Info, complete bool, _ error) {
	type directory struct {
		Node
		path string
	}
	text, complete = strings.ToLower(text), true
	for queue := []directory{{top, ""}}; len(queue) > 0; queue = queue[1:] {
		dir := queue[0]
		for after, more := "", true; more; {
			if len(found) >= maxFound || maxExamined <= 0 || stop() {
				return found[:min(len(found), maxFound)], false, nil
			}
			page, hasMore, err := dir.List(after, min(walkPage, maxExamined))
			if errors.Is(err, redoubt.ErrCorrupt) || errors.Is(err, redoubt.ErrInvalid) {
				complete = false
			} else if err != nil {
				return nil, false, err
			}
			more, maxExamined = hasMore && len(page) > 0, maxExamined-max(1, len(page))
			for _, n := range page {
				i := n.Info()
				after, i.Name = i.Name, path.Join(dir.path, i.Name)
				if strings.Contains(strings.ToLower(after), text) {
					found = append(found, i)
				}
				if i.Problem == "" && i.Type() == Directory && len(i.Name) < MaxPath {
					queue = append(queue, directory{n, i.Name})
				}
			}
		}
	}
	return found[:min(len(found), maxFound)], complete && len(found) <= maxFound, nil
}
