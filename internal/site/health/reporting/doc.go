// Package reporting brings the health reasons of every daemon to every node of the secondary site.
//
// Each daemon regularly makes a Report of all the reasons that it finds by itself. It never passes
// on what it was told, so no reason can keep itself alive.
//
//  1. A host, relay or runner sends its report to any node (Sender).
//  2. That node posts it on its Board, without the reasons that it has found itself.
//  3. Each node regularly fetches a Summary from the others: their own report, and the postings of
//     hosts. So all nodes show the same, and a restarted node gets back what it knew.
//
// The sites never notice a change at the same instant. A reported reason is therefore shown only once
// it has lasted for confirmAfter, and only while the group is in the epoch that it was reported for.
//
// If a daemon stops reporting, its reasons stay and are marked as stale. They are forgotten once the
// site no longer depends on that daemon.
//
// Reports are kept in memory, so they need neither a quorum nor free space. They are only shown and
// decide nothing. A host can affect only its own groups, and the size of its posting is limited.
package reporting
