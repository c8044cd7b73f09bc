// Turns a text, or the difference between two texts, into rows to display.
import { diffArrays } from "diff";
import type { Text } from "./content";

export interface Row {
  kind: "same" | "removed" | "added";
  /** With its final "\n", if it has one. */
  line: string;
  /** The line's numbers in the old and the new text. */
  before?: number;
  after?: number;
  /** The line that replaces this one, or that this one replaces. */
  counterpart?: string;
  /** How many unchanged lines are left out before this one. */
  skipped?: number;
}

export interface Comparison {
  rows: Row[];
  removed: number;
  added: number;
  /** The comparison timed out, so everything between the first and the last change counts as changed. */
  coarse: boolean;
}

const contextLines = 3;
const timeoutMs = 5000;

const split = (text: string, keepCR: boolean) =>
  (keepCR ? text : text.replaceAll("\r\n", "\n")).match(/[^\n]*\n|[^\n]+/g) ?? [];

export const rowsOf = ({ text, lineEnds }: Text): Row[] =>
  split(text, lineEnds === "mixed").map((line, i) => ({ kind: "same", line, after: i + 1 }));

/** The lengths of the common start and the common end of a and b. The two do not overlap. */
export function commonEnds(a: string | string[], b: string | string[]): [number, number] {
  const most = Math.min(a.length, b.length);
  let [start, end] = [0, 0];
  while (start < most && a[start] === b[start]) start++;
  while (start + end < most && a[a.length - 1 - end] === b[b.length - 1 - end]) end++;
  return [start, end];
}

/** Consecutive lines of one kind. They are unchanged unless they are added or removed. */
interface Run {
  count: number;
  added?: boolean;
  removed?: boolean;
}

function coarseRuns(a: string[], b: string[]): Run[] {
  const [start, end] = commonEnds(a, b);
  return [
    { count: start },
    { count: a.length - start - end, removed: true },
    { count: b.length - start - end, added: true },
    { count: end },
  ];
}

/** A conversion of all line ends between LF and CRLF does not count as a change of the lines. */
export async function compare(older: Text, newer: Text): Promise<Comparison> {
  const keepCR = older.lineEnds === "mixed" || newer.lineEnds === "mixed";
  const [a, b] = [split(older.text, keepCR), split(newer.text, keepCR)];
  // With a callback the library works in small steps, so the page keeps responding.
  const exact = await new Promise<Run[] | undefined>((callback) => diffArrays(a, b, { timeout: timeoutMs, callback }));
  const runs = exact ?? coarseRuns(a, b);

  const result: Comparison = { rows: [], removed: 0, added: 0, coarse: !exact };
  let [i, j, skipped] = [0, 0, 0];
  function push(row: Row) {
    result.rows.push(skipped ? { ...row, skipped } : row);
    skipped = 0;
  }
  for (const [r, { count, added, removed }] of runs.entries()) {
    const [previous, next] = [runs[r - 1], runs[r + 1]];
    for (let n = 0; n < count; n++) {
      if (removed) {
        const counterpart = next?.added && n < next.count ? b[j + n] : undefined;
        push({ kind: "removed", line: a[i++]!, before: i, counterpart });
        result.removed++;
      } else if (added) {
        const counterpart = previous?.removed && n < previous.count ? a[i - previous.count + n] : undefined;
        push({ kind: "added", line: b[j++]!, after: j, counterpart });
        result.added++;
      } else {
        [i, j] = [i + 1, j + 1];
        const nearChange = (previous && n < contextLines) || (next && count - n <= contextLines);
        if (nearChange) push({ kind: "same", line: a[i - 1]!, before: i, after: j });
        else skipped++;
      }
    }
  }
  return result;
}
