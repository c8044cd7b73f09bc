package plan

import (
	"bytes"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// Hidden stands for a script's argument that the reader may not see. Parse refuses it.
const Hidden = "(hidden)"

// hiddenHeader begins the text of a plan whose arguments are hidden.
const hiddenHeader = "# Comments and the arguments of scripts are hidden.\n"

// HideArguments returns the text of a plan without the arguments of its scripts, which may be
// secrets. It drops the comments too, because they may hold former arguments. A text that cannot be
// read is hidden completely.
func HideArguments(text []byte) []byte {
	if len(text) == 0 {
		return text
	}
	var t config.Tree
	if config.DecodeStored(text, &t, func() config.Faults { return nil }) != nil || t.Kind != config.Mapping {
		return []byte(Hidden)
	}
	hasArguments := bytes.Contains(text, []byte("args"))
	t.Walk(func(key string, value *string) {
		if strings.HasSuffix(key, ".args[]") {
			*value, hasArguments = Hidden, true
		}
	})
	if !hasArguments {
		return text
	}
	return append([]byte(hiddenHeader), t.YAML()...)
}

// MayShowArguments reports whether a text, which may be cut short, could have arguments that HideArguments has not hidden.
func MayShowArguments(text string) bool {
	return strings.Contains(text, "args") && !strings.HasPrefix(text, hiddenHeader)
}

// HideArguments hides the arguments in the parsed plan, which can then no longer be run.
func (p *Plan) HideArguments() {
	for _, a := range p.Actions() {
		a.Args = slices.Repeat([]string{Hidden}, len(a.Args))
	}
}

// nodeKeys are the keys that name a node.
var nodeKeys = []string{"node", "stages[].groups[].node", "stages[].pre[].node", "stages[].post[].node", "stages[].cleanup[].node"}

// RenameNode returns the text of a plan with another name for a node. It keeps comments and layout.
func RenameNode(text []byte, from, to string) ([]byte, error) {
	return config.ReplaceValue(text, nodeKeys, from, to)
}
