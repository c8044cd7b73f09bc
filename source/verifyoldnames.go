package source

import "github.com/redoubt-dr/redoubt"

// The copy engines still call the verifier by these names.

func (v *verifier) noteIfDoubted(id redoubt.DiskID) error        { return v.reportRead(id) }
func (v *verifier) noteCopy(id redoubt.DiskID, why string) error { return v.reportFullRead(id, why) }
func (v *verifier) distrust(bool, string) error                  { return v.discardSums() }
func (v *verifier) doubt() string                                { return v.trust().Cause }
func (v *verifier) noteIfUnchecked(string) error                 { return nil } // the catch-up's reads apply the rule
