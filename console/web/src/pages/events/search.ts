// Finds the events that match the filter in the page's address.
import { create, toJsonString } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { api, openDownload } from "../../api";
import { type Event, ListEventsRequestSchema, type ListEventsResponse } from "../../gen/admin/v1/events_pb";
import { download } from "../../session";

export const pageSize = 50;

/** The keys of the address. Times are in ISO 8601 with a zone. */
export type Filter = Partial<Record<"kind" | "outcome" | "object" | "person" | "since" | "until", string>>;

export type Entry = Event & { sentence?: string };

const entries = ({ events, sentences }: ListEventsResponse): Entry[] =>
  events.map((event) => ({ ...event, sentence: sentences[String(event.seq)] }));

export interface Found {
  /** The newest first. One more than pageSize tells that there is another page. */
  events: Entry[];
  /** The end of the log at the time of the search. */
  lastSeq: bigint;
  warnings: string[];
  noLeader: boolean;
}

function instant(text?: string) {
  if (!text) return undefined;
  if (Number.isNaN(Date.parse(text))) throw new Error(`"${text}" is not a date and time.`);
  return timestampFromMs(Date.parse(text));
}

function requestOf({ kind, outcome, object, person, since, until }: Filter) {
  return { kinds: kind ? [kind] : [], outcome, object, person, since: instant(since), until: instant(until) };
}

/** Given an earlier result of the same search, it reads only the events that were added since. */
export async function search(filter: Filter, before: bigint, signal: AbortSignal, earlier?: Found): Promise<Found> {
  const read = (cursor: bigint) =>
    api.listEvents({ ...requestOf(filter), after: earlier?.lastSeq, before: cursor, limit: pageSize + 1 }, { signal });
  let answer = await read(before);
  const events = entries(answer);
  const { warnings, lastSeq, noLeader } = answer;
  while (answer.more && events.length <= pageSize) {
    answer = await read(answer.cursor);
    events.push(...entries(answer));
    warnings.push(...answer.warnings);
  }
  if (earlier && lastSeq < earlier.lastSeq) return search(filter, before, signal); // the log was cut or restored
  return {
    events: [...events, ...(earlier?.events ?? [])].slice(0, pageSize + 1),
    warnings: [...new Set([...warnings, ...(earlier?.warnings ?? [])])],
    lastSeq,
    noLeader,
  };
}

/** Saves the matching events in the file that the node writes, which is that of `redoubt events export`. */
export async function saveCSV(filter: Filter): Promise<void> {
  const request = toJsonString(ListEventsRequestSchema, create(ListEventsRequestSchema, requestOf(filter)));
  const response = await openDownload(download("events", { filter: request }));
  const file = await response.blob().catch(() => {
    throw new Error("The download was interrupted. Try again, or use redoubt events export.");
  });
  const link = Object.assign(document.createElement("a"), { href: URL.createObjectURL(file) });
  link.download = "redoubt-events.csv";
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
