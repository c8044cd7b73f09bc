// Saves the events that match a filter as the file that `redoubt events export --format csv` writes.
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import { api } from "../../api";
import { count } from "../../format";
import type { Event } from "../../gen/admin/v1/events_pb";
import { type Filter, requestOf } from "./search";

/** The file is made in the browser's memory. */
const maxEvents = 100_000;

/** RFC 3339 with the whole fraction, of which a Date keeps only the milliseconds. */
function exactTime({ seconds, nanos }: Timestamp): string {
  const fraction = `.${String(nanos).padStart(9, "0")}`.replace(/\.?0*$/, "");
  return `${new Date(Number(seconds) * 1000).toISOString().slice(0, 19)}${fraction}Z`;
}

const columns: Record<string, (event: Event) => string> = {
  seq: (e) => String(e.seq),
  time: (e) => (e.time ? exactTime(e.time) : ""),
  node: (e) => e.node,
  person: (e) => e.person,
  kind: (e) => e.kind,
  action: (e) => e.action,
  object: (e) => e.object,
  id: (e) => e.id,
  old_value: (e) => e.oldValue,
  new_value: (e) => e.newValue,
  outcome: (e) => e.outcome,
  codes: (e) => e.codes.join(" "),
  text: (e) => e.text,
  hint: (e) => e.hint,
  previous_hash: (e) => e.previousHash,
  hash: (e) => e.hash,
};

/** An apostrophe keeps a spreadsheet from running a cell as a formula. */
const asText = (cell: string) => (/^([\s\u0085]*[=+\-@＝＋－＠]|[\t\r\n])/.test(cell) ? `'${cell}` : cell);
const quoted = (cell: string) => (/^\s|[",\r\n]/.test(cell) ? `"${cell.replaceAll('"', '""')}"` : cell);
const line = (cells: string[]) => `${cells.map(asText).map(quoted).join(",")}\n`;

export async function saveCSV(filter: Filter): Promise<void> {
  const lines: string[] = [];
  for (let before = 0n, more = true; more;) {
    const page = await api.listEvents({ ...requestOf(filter), before, limit: 1000 });
    if (page.warnings.length) throw new Error(`The file would be incomplete: ${page.warnings.join("; ")}`);
    for (const event of page.events) lines.push(line(Object.values(columns).map((value) => value(event))));
    if (lines.length > maxEvents)
      throw new Error(`More than ${count(maxEvents)} events match. Narrow the filter, or use redoubt events export.`);
    ({ more, cursor: before } = page);
  }
  // Excel needs the byte order mark to read UTF-8.
  const file = new Blob(["\ufeff", line(Object.keys(columns)), ...lines.toReversed()], { type: "text/csv" });
  const link = Object.assign(document.createElement("a"), { href: URL.createObjectURL(file) });
  link.download = "redoubt-events.csv";
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
