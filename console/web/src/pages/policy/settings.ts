// The keys of a policy, as the console names and groups them.
import { retentionText, spanText } from "../../retention";
import type { Settings } from "../../ui/form";

const points = { latest: "Latest", "latest-app": "Latest application-consistent", "latest-clean": "Last clean point" };

export const general: Settings = {
  name: { label: "Name" },
  description: { label: "Description", kind: "verbatim" },
  priority: { label: "Priority", help: "Where policies overlap, the highest number wins." },
  "match.hosts": { label: "Host labels", kind: "labels", help: "Such as env=prod, rack=4. Empty matches all hosts." },
  "match.groups": { label: "Group labels", kind: "labels", help: "Such as tier=gold. Empty matches all groups." },
};

export const sections: Record<string, Settings> = {
  "Recovery points": {
    rpo: { label: "RPO target", unit: "m", help: "The longest acceptable replication lag." },
    shutdown_grace: {
      label: "Alert when a server stays off for",
      unit: "m",
      help: "After an orderly shutdown. The default is 15 minutes.",
    },
    bookmark_every: { label: "Add a bookmark every", unit: "h" },
    retention: { label: "Retention", kind: "retention" },
  },
  "Ransomware protection": {
    retention_lock: { label: "Lock recovery points for", unit: "d", help: "No one can remove or shorten a firm lock." },
    detection_off: { label: "Groups without ransomware detection", kind: "words", help: "Names, or * for all." },
  },
  Archive: {
    "archive.keep_daily": { label: "Daily points to archive" },
    "archive.keep_weekly": { label: "Weekly points to archive" },
    "archive.keep_monthly": { label: "Monthly points to archive" },
    "archive.keep_yearly": { label: "Yearly points to archive" },
    "archive.every": {
      label: "Archive a point every",
      unit: "d",
      help: "Optional if you set numbers of points. 0 turns all archiving off.",
    },
    "archive.keep": { label: "Keep each archived point for", unit: "d", help: "At least twice that interval." },
    "archive.at": { label: "Point to archive", options: points },
  },
  "Production after a failover": {
    "production.flush": {
      label: "Store flushed writes on",
      options: { site: "Several nodes", node: "The serving node only" },
      help: "One node is faster, but recent writes can be lost with it.",
    },
  },
  "Verification and redundancy": {
    "verify.every": { label: "Verify every", unit: "d", help: "0 turns scheduled verification off." },
    "verify.rate": { label: "Verification rate", help: "Bytes per second, such as 64MiB." },
    "redundancy.data": { label: "Data shards", help: "Applies to new groups." },
    "redundancy.parity": { label: "Parity shards", help: "How many nodes may fail." },
  },
  Replication: {
    "link.limit": {
      label: "Bandwidth limit",
      kind: "verbatim",
      help: "Per second, such as 10MiB or mon-fri 08:00-18:00 2MiB, 20MiB.",
    },
    "link.first_copy": {
      label: "Start the first copy",
      kind: "time",
      suggestions: ["now", "seed"],
      help: "now, a time such as friday 22:00, or seed to wait for an import.",
    },
    "link.coalesce_after": { label: "Skip recovery points above a lag of", unit: "m" },
    safe_at: { label: "A write is safe at", options: { secondary: "The secondary site", relay: "The relay" } },
    relay_copies: { label: "Relays per write", help: "1 or 2." },
    relay_wait: { label: "Wait for an unreachable relay for", unit: "m" },
  },
  "Protected hosts": {
    "journal.max": { label: "Journal size limit", help: "Such as 4GiB." },
    "journal.on_full": {
      label: "When the journal is full",
      options: { track: "Track changed blocks", block: "Make writes wait" },
    },
    "journal.full_wait": { label: "Longest wait of a write", unit: "s" },
    "journal.segment": { label: "Journal file size", help: "Such as 64MiB. Applies to new groups." },
    "capture.mode": { label: "Capture of new VMs", options: { continuous: "Continuous", snapshot: "Snapshots" } },
    "capture.interval": { label: "Take a snapshot every", unit: "s" },
    "nbd.clients": { label: "NBD clients allowed over TCP", kind: "words", help: "The names in their certificates." },
    "nbd.shared": { label: "Writers of a disk", options: { false: "One", true: "Several, as in a cluster" } },
  },
};

export const check: Settings = {
  script: { label: "Script", help: "It must be installed on every node." },
  every: { label: "Run every", unit: "d", help: "The default is 1 day." },
  at: { label: "Point to check", options: { "": "The default (latest)", ...points } },
  hash: { label: "Record the disks' checksums", options: { "": "The default (yes)", true: "Yes", false: "No" } },
};

/** Includes the two keys under which the site reports several settings at once. */
export const settings: Settings = Object.assign({}, general, ...Object.values(sections), {
  archive: { label: "Archive" },
  checks: { label: "Recovery checks" },
});

export const settingName = (key: string) => settings[key]?.label ?? key;

export function settingText(key: string, value: string): string {
  const { kind, unit, options } = settings[key] ?? {};
  if (!value) return "The default";
  if (kind === "retention") return retentionText(value);
  return unit ? spanText(value) : (options?.[value] ?? value);
}
