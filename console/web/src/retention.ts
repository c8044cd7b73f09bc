// Durations such as "15m" and retention policies such as "every=15m,1s=1d", in words.
import { plural } from "./format";

export const unitNames = { d: "day", h: "hour", m: "minute", s: "second" };
export type Unit = keyof typeof unitNames;
const unitSeconds = { d: 86400, h: 3600, m: 60, s: 1 };

/** The seconds of a duration, or NaN if it has another form than "3d" or "1h30m". */
export function spanSeconds(span: string): number {
  if (!/^(\d+d|(\d+(\.\d+)?[hms])+)$/.test(span)) return NaN;
  return [...span.matchAll(/([\d.]+)(.)/g)].reduce(
    (sum, [, n, unit]) => sum + Number(n) * unitSeconds[unit as Unit],
    0,
  );
}

/** A duration in the largest unit that needs no fraction. */
export function splitSpan(span: string): [number, Unit] | undefined {
  const seconds = spanSeconds(span);
  const unit = (Object.keys(unitSeconds) as Unit[]).find((u) => seconds % unitSeconds[u] === 0);
  return unit && [seconds / unitSeconds[unit], unit];
}

export function spanText(span: string): string {
  const split = splitSpan(span);
  return split ? plural(split[0], unitNames[split[1]]) : span;
}

/** One part of a retention policy. The step is "every", "bookmarks" or the time between two points. */
export interface Rule {
  step: string;
  keep: string;
}

export const parseRetention = (policy: string): Rule[] =>
  policy.split(",").map((part) => {
    const [step = "", ...keep] = part.trim().split("=");
    return { step, keep: keep.join("=") };
  });

/** "Keeps every write for 15 minutes and one point every second for 1 day. Keeps bookmarks for 60 days." */
export function retentionText(policy: string): string {
  const rules = parseRetention(policy);
  if (rules.some(({ keep }) => !keep)) return policy;
  const points = rules
    .filter(({ step }) => step !== "bookmarks")
    .map(({ step, keep }) => {
      const what = step === "every" ? "every write" : `one point every ${spanText(step).replace(/^1 /, "")}`;
      return `${what} for ${spanText(keep)}`;
    });
  const bookmarks = rules.findLast(({ step }) => step === "bookmarks")?.keep;
  const more = bookmarks && spanSeconds(bookmarks) !== 0 ? ` Keeps bookmarks for ${spanText(bookmarks)}.` : "";
  return `Keeps ${new Intl.ListFormat("en").format(points)}.${more}`;
}

/** Rewrites the retention policies in a text of the site for display. */
export const inWords = (text: string) =>
  text.replace(/(?<= )every=[\w.]+(,[\w.]+=[\w.]+)*/g, (policy) => {
    const words = retentionText(policy).replace(/^Keeps |\.$/g, "");
    return `“${words.replace(". Keeps", ";")}”`;
  });
