// What the site is like now: one stream feeds all pages.
import { Code, ConnectError } from "@connectrpc/connect";
import { batch, computed, signal } from "@preact/signals";
import { api } from "./api";
import { setClock } from "./clock";
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import type { GetStatusResponse, Group, WatchSiteResponse } from "./gen/admin/v1/admin_pb";
import { reload } from "./load";
import { readSession } from "./session";

/** Undefined until the first message. A group that has not changed stays the same object. */
export const groups = signal<ReadonlyMap<string, Group>>();

/** The status without the groups. */
export const site = signal<GetStatusResponse>();

export const siteName = computed(() => site.value?.node?.certificates.find(({ kind }) => kind === "authority")?.holder);

/** Whether most nodes of this site are missing, so that it can change nothing. */
export const noMajority = computed(
  () =>
    site.value?.node?.health?.reasons.some(({ code, reportedBy }) => code === "no-majority" && !reportedBy) ?? false,
);

/** Whether any request waits for a delay or for approval. */
export const requestsPending = computed(
  () =>
    site.value?.node?.health?.notices.some(({ code }) => ["deletion-pending", "request-pending"].includes(code)) ??
    false,
);

/** When the node last spoke, which it does at least every second. */
export const heard = signal<Timestamp>();

/** Set while the pages show what may be out of date. */
export const lost = signal<{ refusal?: ConnectError }>();

/** Counters that rise when something has to be asked for again: the changes of useLoad. */
export const changed = {
  jobs: signal(0),
  plans: signal(0),
  hosts: signal(0),
  policies: signal(0),
  links: signal(0),
  exports: signal(0),
};

/** A change for useLoad every so many seconds, for figures that the stream does not announce. */
export const every = (seconds: number) => Math.floor(Number(heard.value?.seconds ?? 0) / seconds);

const suspectAfterMs = 10_000;
const giveUpAfterMs = 30_000;
const retryAfterMs = 1000;

function apply(message: WatchSiteResponse, first: boolean): void {
  if (message.now) setClock(message.now);
  if (first && groups.value) reload();
  if (first || message.groups.length || message.removedGroups.length) {
    const next = new Map(first ? [] : groups.value);
    for (const group of message.groups) next.set(group.id, group);
    for (const name of message.removedGroups) next.delete(name);
    groups.value = next;
  }
  for (const [topic, counter] of Object.entries(changed)) if (message.changed.includes(topic)) counter.value++;
  if (message.site) site.value = message.site;
  heard.value = message.now;
  lost.value = undefined;
}

/** Reads one stream, until it ends or has been silent for too long. */
async function watch(stop: AbortSignal): Promise<void> {
  const stream = new AbortController();
  stop.addEventListener("abort", () => stream.abort(), { signal: stream.signal });
  let last = performance.now();
  const watchdog = setInterval(() => {
    const silence = performance.now() - last;
    if (silence > suspectAfterMs) lost.value ??= {};
    if (silence > giveUpAfterMs) stream.abort();
  }, 1000);
  try {
    let first = true;
    for await (const message of api.watchSite({}, { signal: stream.signal })) {
      batch(() => apply(message, first));
      first = false;
      last = performance.now();
    }
  } finally {
    clearInterval(watchdog);
    stream.abort();
  }
}

/** Errors that do not go away with time, so the operator has to be told. */
const refusals = [Code.PermissionDenied, Code.FailedPrecondition, Code.Unimplemented, Code.ResourceExhausted];

async function keepWatching(stop: AbortSignal): Promise<void> {
  while (!stop.aborted) {
    const error = await watch(stop).catch((cause: unknown) => ConnectError.from(cause));
    if (stop.aborted) return;
    lost.value = error && refusals.includes(error.code) ? { refusal: error } : {};
    if (error?.code === Code.Unauthenticated) await readSession();
    await new Promise((resolve) => setTimeout(resolve, retryAfterMs));
  }
}

/**
 * Follows the site until the returned function is called. A hidden tab lets go of its stream:
 * over HTTP/1.1 a browser has six connections for all tabs together.
 */
export function follow(): () => void {
  let stop = new AbortController();
  function restart() {
    stop.abort();
    stop = new AbortController();
    if (!document.hidden) void keepWatching(stop.signal);
  }
  document.addEventListener("visibilitychange", restart);
  restart();
  return () => {
    document.removeEventListener("visibilitychange", restart);
    stop.abort();
    groups.value = site.value = heard.value = lost.value = undefined;
  };
}
