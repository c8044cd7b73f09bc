// The time of the site. The browser's own clock may be wrong, and only measures intervals.
import { type Timestamp } from "@bufbuild/protobuf/wkt";
import { signal } from "@preact/signals";

/** Milliseconds since 1970, rounded down. */
export const millis = (time: Timestamp) => Number(time.seconds) * 1000 + Math.floor(time.nanos / 1e6);

let origin = Date.now() - performance.now();

/** The site's time in milliseconds. */
export const now = () => origin + performance.now();

/** The same as a signal: a component that reads it is drawn again every second. */
export const tick = signal(now());
setInterval(() => (tick.value = now()), 1000);

export function setClock(time: Timestamp): void {
  origin = millis(time) - performance.now();
  if (Math.abs(now() - tick.peek()) > 2000) tick.value = now();
}
