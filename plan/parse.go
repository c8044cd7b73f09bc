package plan

import (
	"fmt"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// Parse reads a plan and checks everything that can be checked without
// looking at the sites. With a world, it is held against that, too. The error is of type
// config.Faults: all that is wrong, with line and column.
func Parse(b []byte, w *World) (*Plan, error) {
	p := &Plan{}
	err := decode(config.Decode, b, p, func() config.Faults {
		k := &checker{p: p}
		k.plan()
		if w != nil {
			k.world(w)
		}
		return k.Faults
	})
	if err != nil {
		return nil, err
	}
	return p, nil
}

// Stored is Parse for a plan that the catalog has. What an earlier version took is
// run, even if a text in it has letters that cannot be read.
func Stored(b []byte) (*Plan, error) {
	p := &Plan{}
	if err := decode(config.DecodeStored, b, p, func() config.Faults {
		k := &checker{p: p}
		k.plan()
		return k.Faults
	}); err != nil {
		return nil, err
	}
	return p, nil
}

// Read is Parse for a plan that may have faults: it returns what could be read.
func Read(b []byte) (*Plan, error) {
	p := &Plan{}
	err := decode(config.Decode, b, p, func() config.Faults { return nil })
	return p, err
}

// decode refuses what the catalog would not take before it is looked at.
func decode(how func([]byte, any, func() config.Faults) error, b []byte, p *Plan, check func() config.Faults) error {
	if len(b) > catalog.MaxPlanText {
		return config.Faults{{Message: fmt.Sprintf("the plan has %d bytes, but the limit is %d", len(b), catalog.MaxPlanText)}}
	}
	return how(b, p, check)
}
