package vm

import "testing"

type status struct{ kind, problem, hint string }

func (s status) GetProblemKind() string { return s.kind }
func (s status) GetProblem() string     { return s.problem }
func (s status) GetHint() string        { return s.hint }

func TestProblemKind(t *testing.T) {
	// The texts are those that version 0.3.0 sends.
	const halfMerged = "VM web: a disk may be half merged: vda no longer uses the overlay of an external snapshot, but no completed merge (pivot) was seen; " +
		"or it was switched to another image, as by virsh blockcopy"
	const held = "correct the VM's definition first: with the VM off, pass the output of `redoubt vm definition web` to virsh define, which changes no image. "
	for s, want := range map[status]string{
		{}:                    "",
		{problem: halfMerged}: ProblemHalfMerged,
		{hint: held + "Do not start it before, and merge no overlay: that would overwrite what the other site wrote"}: ProblemStaleOverlays,
		{hint: held + "Do not delete the disks that the VM has now, because they may hold newer writes."}:             "",
		{kind: ProblemHalfMerged, problem: "other words"}:                                                             ProblemHalfMerged,
		{kind: ProblemOther, problem: halfMerged}:                                                                     ProblemOther,
	} {
		if got := ProblemKind(s); got != want {
			t.Errorf("%+v: got %q, want %q", s, got, want)
		}
	}
}
