// Package report measures how well the groups are protected, and writes the weekly report.
//
// Every node samples all groups every five seconds, and adds the samples up by minute in memory.
// Once an hour the minutes are added to the summary of their day, a document in the catalog. A
// summary lists the minutes that it contains, so a minute counts once, whichever nodes try to add
// it and however often. The leader goes first, and the other nodes normally find nothing left to
// add. If the leader has died, they add what it had not stored. A minute that no surviving node
// has seen stays unmeasured, and the report says how much of its period that was.
//
// Checks, tests, jobs and incidents come from the event log, and the capacity forecast from
// target/thin. docs/internals/formats/report.md describes the documents.
package report
