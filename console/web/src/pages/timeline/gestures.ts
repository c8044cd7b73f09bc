// What pointer, wheel and keys do on the chart.
import type { RefObject } from "preact";
import { useRef, useState } from "preact/hooks";
import type { GetTimelineResponse } from "../../gen/admin/v1/timeline_pb";
import { clamp, instant, length, type Range, shift, within, zoom } from "./scale";

export interface Props {
  past: GetTimelineResponse;
  range: Range;
  /** The chosen time, and the position that it means. */
  cursor?: number;
  point?: string;
  show: (range: Range) => void;
  choose: (at: string) => void;
}

/** Parts of the chart's width: a longer move drags, and a click nearer to a write means that one. */
const dragFrom = 0.01;
const snapWithin = 0.006;

/** Where zooming without a pointer goes: to the chosen time, else to the end. */
export const focus = (range: Range, cursor?: number) => (cursor && within(range, cursor) ? cursor : range.to);

export function useGestures(plot: RefObject<HTMLElement>, { past, range, cursor, point, show, choose }: Props) {
  const [hover, setHover] = useState<number>();
  const press = useRef<{ place: number; range: Range; dragged?: boolean }>();

  function place(event: MouseEvent): number {
    const box = plot.current?.getBoundingClientRect();
    return box ? (event.clientX - box.left) / box.width : 0;
  }
  const timeAt = (event: MouseEvent) => range.from + place(event) * length(range);
  const chooseTime = (ms: number) =>
    choose(new Date(Math.max(ms, Math.floor(instant(past.earliest)) + 1)).toISOString());

  function click(ms: number) {
    const reach = snapWithin * length(range);
    // Never a write that is a second away: it may be the very one that did the damage.
    const write = reach < 100 && past.singles.findLast((w) => Math.abs(instant(w.time) - ms) < reach);
    if (write) choose(write.point);
    else chooseTime(ms);
  }

  /** Goes to the next write where single ones are drawn, else by a hundredth of the range. */
  function step(direction: number) {
    const i = past.singles.findIndex((w) => w.point === point);
    const next = i >= 0 && past.singles[i + direction];
    if (next) choose(next.point);
    else chooseTime(focus(range, cursor) + direction * Math.max(1, length(range) / 100));
  }

  const keys: Record<string, () => void> = {
    ArrowLeft: () => step(-1),
    ArrowRight: () => step(1),
    PageUp: () => show(shift(range, -length(range) / 2)),
    PageDown: () => show(shift(range, length(range) / 2)),
    Home: () => chooseTime(0),
    End: () => choose("latest"),
    "+": () => show(zoom(range, 1 / 2, focus(range, cursor))),
    "-": () => show(zoom(range, 2, focus(range, cursor))),
  };

  const handlers = {
    onKeyDown(event: KeyboardEvent) {
      const act = keys[event.key];
      if (!act || event.ctrlKey || event.metaKey || event.altKey) return;
      event.preventDefault();
      act();
    },
    onWheel(event: WheelEvent) {
      event.preventDefault();
      if (Math.abs(event.deltaX) > Math.abs(event.deltaY)) show(shift(range, (event.deltaX / 1000) * length(range)));
      else show(zoom(range, 2 ** clamp(event.deltaY / 200, -1, 1), timeAt(event)));
    },
    onPointerDown(event: PointerEvent) {
      if (event.button !== 0) return;
      plot.current?.setPointerCapture(event.pointerId);
      press.current = { place: place(event), range };
    },
    onPointerMove(event: PointerEvent) {
      setHover(clamp(place(event), 0, 1));
      const held = press.current;
      if (!held) return;
      held.dragged ||= Math.abs(held.place - place(event)) > dragFrom;
      if (held.dragged) show(shift(held.range, (held.place - place(event)) * length(held.range)));
    },
    onPointerUp(event: PointerEvent) {
      if (press.current && !press.current.dragged) click(timeAt(event));
      press.current = undefined;
    },
    onPointerLeave() {
      press.current = undefined;
      setHover(undefined);
    },
  };
  return { hover, handlers };
}
