// Numbers and times as people read them.
import type { Duration } from "@bufbuild/protobuf/wkt";

export const count = (n: number | bigint) => n.toLocaleString("en");
export const plural = (n: number | bigint, noun: string) => `${count(n)} ${noun}${Number(n) === 1 ? "" : "s"}`;
// A key at the start, as in "journal.max: too small", keeps its spelling.
export const sentence = (text: string) =>
  /^\w+[._][\w.]+:/.test(text) ? text : text.charAt(0).toUpperCase() + text.slice(1);
/** Rewrites the identities in a text for display, as events.Name does in Go. */
export const who = (text: string) =>
  text
    .replace(
      /(?<=^| )uid (\d+)( at )?/g,
      (_, uid: string, at?: string) => (uid === "0" ? "root" : `local user ${uid}`) + (at ? " on " : ""),
    )
    .replace(/(?<=^| )(operator|keeper|viewer)\//g, "");

/** The role of a certificate in the console's words. */
export const roleName = (role: string) => ({ source: "Protected host", target: "Node" })[role] ?? sentence(role);

/** "a, b, c, d, e and 7 more". */
export function list(names: string[], most = 5): string {
  return names.slice(0, most).join(", ") + (names.length > most ? ` and ${count(names.length - most)} more` : "");
}

export const position = (p?: { epoch: bigint; lsn: bigint }) => (p ? `${p.epoch}:${p.lsn}` : "–");
export const seconds = (d?: Duration) => (d ? Number(d.seconds) + d.nanos / 1e9 : 0);
export const labels = (of: Record<string, string>) =>
  Object.entries(of)
    .map((label) => label.join("="))
    .toSorted()
    .join(", ");

/** Reads what `labels` prints. It throws at anything that is not KEY=VALUE. */
export function parseLabels(text: string): Record<string, string> {
  const pairs = text
    .replace(/\s*=\s*/g, "=")
    .split(/[\s,]+/)
    .filter(Boolean);
  return Object.fromEntries(
    pairs.map((pair) => {
      const [, key, value] = /^([^=]+)=(.+)$/.exec(pair) ?? [];
      if (!key || !value) throw new Error(`"${pair}" is not a label. Write labels as in env=prod, rack=4.`);
      return [key, value];
    }),
  );
}

export function bytes(size: number | bigint): string {
  let n = Number(size);
  let unit = 0;
  for (; n >= 1024; n /= 1024) unit++;
  return unit ? `${n.toFixed(n < 100 ? 1 : 0)} ${"KMGTPE".charAt(unit - 1)}iB` : `${Math.round(n)} B`;
}

/** A span of s seconds, in one unit. */
export function duration(s: number): string {
  if (s <= 0) return "0 s";
  if (s < 1) return `${Math.ceil(s * 1000)} ms`;
  if (s < 120) return `${Number(s.toFixed(s < 10 ? 1 : 0))} s`;
  if (s < 7200) return `${Math.round(s / 60)} min`;
  if (s < 172800) return `${Math.round(s / 3600)} h`;
  return `${count(Math.round(s / 86400))} days`;
}

/** A setting of s seconds, which unlike a measurement must not be rounded. */
export function setting(s: number): string {
  const units = [
    [86400, "d"],
    [3600, "h"],
    [60, "min"],
  ] as const;
  const [size, unit] = units.find(([length]) => s % length === 0) ?? [1, "s"];
  return `${s / size} ${unit}`;
}

/** "2026-03-01 14:03:07" in the browser's time zone; exact adds the milliseconds. */
export function dateTime(ms: number, exact = false): string {
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000);
  return local
    .toISOString()
    .slice(0, exact ? 23 : 19)
    .replace("T", " ");
}

const zones = new Intl.DateTimeFormat("en-GB", { timeZoneName: "short" });

/** The name of the browser's time zone at that time. */
export const zone = (ms: number) => zones.formatToParts(ms).find((part) => part.type === "timeZoneName")?.value ?? "";
