// The table of groups. Only the rows near the screen exist, so its cost does not grow with the site.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { api } from "../../api";
import { condition, unheard } from "../../contact";
import { bytes, sentence, setting } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import {
  atOneSite,
  atSecondary,
  lag,
  missesTarget,
  redundancy,
  rpo,
  shutdownNotice,
  worstReason,
  writer,
} from "../../group";
import { every } from "../../live";
import { useLoad } from "../../load";
import { href } from "../../router";
import { State } from "../../ui/state";
import { Ago } from "../../ui/time";
import { Remedy } from "../remedy";
import { Verified } from "../../ui/verified";
import { LagLine } from "./lagline";
import type { Selection } from "./selection";

const columns = ["Group", "Health", "RPO now", "RPO history", "Redundancy", "Production", "Action"];

/** Rows beyond each edge of the screen, for fast scrolling and for the Tab key. */
const spare = 15;

/** Which of so many rows of equal height are to be drawn. */
function useWindow(rows: number) {
  const body = useRef<HTMLTableSectionElement>(null);
  const [first, setFirst] = useState(0);
  const [size, setSize] = useState(2 * spare);
  useLayoutEffect(() => {
    function measure() {
      if (!body.current) return;
      const { top, height } = body.current.getBoundingClientRect();
      const row = height / rows;
      setFirst(Math.max(0, Math.floor(-top / row) - spare));
      setSize(Math.ceil(innerHeight / row) + 2 * spare);
    }
    const listeners = new AbortController();
    for (const event of ["scroll", "resize"]) addEventListener(event, measure, { signal: listeners.signal });
    measure();
    return () => listeners.abort();
  }, [rows]);
  return { body, first: Math.min(first, rows - 1), size };
}

export function GroupList({ groups, selection }: { groups: Group[]; selection?: Selection }) {
  const { body, first, size } = useWindow(groups.length);
  const shown = groups.slice(first, first + size);
  const names = shown.map((group) => group.id);
  const history = useLoad((o) => api.getLagHistory({ groups: names }, o), [], [names.join(), every(5)]).value;
  const lags = new Map(history?.groups.map((line) => [line.group, line.lagSeconds]));
  return (
    <table class="groups" aria-label="Groups" aria-rowcount={groups.length + 1}>
      <thead>
        <tr aria-rowindex={1}>
          {columns.map((name) => (
            <th key={name} scope="col">
              {name}
            </th>
          ))}
        </tr>
      </thead>
      <tbody ref={body} style={{ "--rows": groups.length, "--first": first }}>
        {shown.map((group, i) => (
          <Row
            key={group.id}
            group={group}
            index={first + i}
            selection={selection}
            lags={lags.get(group.id)}
            step={history?.stepSeconds ?? 0}
          />
        ))}
      </tbody>
    </table>
  );
}

interface RowProps {
  group: Group;
  index: number;
  lags?: number[];
  step: number;
  selection?: Selection;
}

function Row({ group, index, lags = [], step, selection }: RowProps) {
  const { machine } = group;
  const worst = worstReason(group) ?? shutdownNotice(group);
  const reason = unheard(group) && worst?.code === "silent" ? `no contact with ${group.source}` : worst?.text;
  return (
    <tr aria-rowindex={index + 2}>
      <td>
        {selection && (
          <input
            type="checkbox"
            aria-label={group.id}
            checked={selection.names.has(group.id)}
            onChange={(event) => selection.set([group], event.currentTarget.checked)}
          />
        )}
        <a class="name" href={href(["groups", group.id])} title={group.id}>
          {group.id}
        </a>
        <small>
          {condition(group)} ·{" "}
          {machine ? `VM ${machine.state}` : bytes(group.disks.reduce((sum, disk) => sum + disk.size, 0n))}
        </small>
      </td>
      <td>
        <State of={group.health?.level} />
        <small title={reason}>
          {reason ? (
            sentence(reason)
          ) : (
            <>
              <Verified group={group} />
              {group.lastCheck?.passed && (
                <>
                  {" "}
                  · check passed <Ago at={group.lastCheck.time} />
                </>
              )}
            </>
          )}
        </small>
      </td>
      <td data-label="RPO ">
        <strong class={atOneSite(group) || missesTarget(group) ? "tinted warn" : undefined}>{rpo(group)}</strong>
        {atOneSite(group) ? (
          <small>no replica</small>
        ) : (
          !!group.rpoTargetSeconds && <small>target {setting(group.rpoTargetSeconds)}</small>
        )}
      </td>
      <td>
        <LagLine lags={lags} now={lag(group)} step={step} />
      </td>
      <td data-label="Redundancy">
        {redundancy(group)}
        <small>
          {group.redundancy?.data}+{group.redundancy?.parity} shards
        </small>
      </td>
      <td data-label="Production">
        {atSecondary(group) ? <strong class="tinted warn">Secondary</strong> : "Primary"}
        <small>{machine?.host || writer(group)}</small>
      </td>
      <td>
        <Remedy group={group} />
      </td>
    </tr>
  );
}
