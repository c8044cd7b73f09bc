// Package plan reads recovery plans and carries them out.
//
// A plan is a YAML document (docs/guides/recovery-plans.md): ordered stages of protection
// groups, with scripts and confirmations before and after. Parse reads it strictly and
// reports all of its faults at once; Steps says what a run of it does, in order;
// Predict says how long that takes, from former runs.
//
// A Driver runs at every master target. A run is in the catalog, with every step that
// began or ended; package cluster/operation says which node carries it out, and what happens
// when that dies. Here stand the steps: which come next (work.go), and what each does
// (task.go). Every step can be carried out again: a group by its epoch or the name of its
// export, a script because the administrator was told so.
package plan
