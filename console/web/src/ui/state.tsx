// The states of the site's objects, in the same colours everywhere.
import type { ComponentChildren } from "preact";
import { sentence } from "../format";
import type { HealthReason } from "../gen/admin/v1/states_pb";
import { Badge, Hint, Notice, type Tone } from "./notice";

const states: [Tone, string[]][] = [
  ["good", ["Normal", "done", "active", "approved", "passed", "ready", "ok", "delivered"]],
  ["warn", ["Warning", "waiting", "draining", "held", "deviation", "cancelling", "undoing", "unproven"]],
  ["bad", ["Critical", "failed", "stopped", "down", "crashed", "unreachable", "failing", "dropped", "denied"]],
  ["info", ["running", "joining", "starting", "booting", "started"]],
];

export const toneOf = (state = "") => states.find(([, names]) => names.includes(state))?.[0] ?? "plain";

export function State({ of = "unknown" }: { of?: string }) {
  return <Badge tone={toneOf(of)}>{of === "ok" ? "OK" : sentence(of)}</Badge>;
}

/** The site's hints name commands. These replace them where the console has a button for the command. */
const hints: Record<string, string> = {
  paused: "Resume replication with the button above.",
  unprotected: "Protect the group with the button above.",
  "commit-pending": "Commit or cancel the failover on the Failover tab.",
  "failed-over": "Start reverse replication on the Failover tab.",
  "resync-required":
    "If the host's disks are intact, resynchronise with the button above. If they are lost, start an unplanned failover.",
};

export function Reasons({ of = [] }: { of?: HealthReason[] }) {
  return (
    <>
      {of.map((reason, i) => (
        <Notice key={i} tone={toneOf(reason.level)}>
          <strong>{sentence(reason.text)}</strong>
          <Hint text={reason.reportedBy ? reason.hint : (hints[reason.code] ?? reason.hint)} />
        </Notice>
      ))}
    </>
  );
}

/** An item of an `ol.steps`. */
export function Step({ title, state, children }: { title: string; state?: string; children?: ComponentChildren }) {
  return (
    <li class={toneOf(state)}>
      <div class="heading">
        <strong>{title}</strong>
        {state && <State of={state} />}
      </div>
      {children}
    </li>
  );
}
