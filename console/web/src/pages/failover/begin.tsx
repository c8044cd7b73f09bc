// Before a failover: which kind, which point, where to.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { prepare } from "../../call";
import { plural, sentence } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import { allows, atSecondary, type GroupProps, stateName, underAttack, writer } from "../../group";
import { noMajority, site } from "../../live";
import { useLoad } from "../../load";
import { pointSpec, usePoint } from "../../point";
import { NodeState } from "../../states";
import { Action, NoMajority } from "../../ui/action";
import { Choice } from "../../ui/choice";
import { Consequences } from "../../ui/consequences";
import { Card } from "../../ui/layout";
import { Answer, Notice } from "../../ui/notice";
import { StateOf, Warnings } from "../../ui/point";
import { Advice, Course, keepsAttack, type Kind } from "./outlook";
import { PointPicker } from "./picker";
import { Preflight, usePreflight } from "./preflight";

const kinds = {
  test: { title: "Test", text: "Open a disposable copy. Production is not affected.", operation: "TestFailover" },
  planned: {
    title: "Planned",
    text: "Both sites are up. Production moves and no writes are lost.",
    operation: "PlannedFailover",
  },
  unplanned: {
    title: "Unplanned",
    text: "The host is lost or its data is bad. Production restarts from a recovery point.",
    operation: "UnplannedFailover",
  },
};

/** Why a failover of this kind cannot begin; nothing if it can. */
function obstacle(group: Group, kind: Kind): string | undefined {
  if (atSecondary(group))
    return kind === "planned" ? "The group has already failed over to the secondary site." : undefined;
  if (!allows(group, kinds[kind].operation)) return `No ${kind} failover is possible in the state ${stateName(group)}.`;
  if (kind === "planned" && !group.link?.connected)
    return `A planned failover needs ${writer(group)}, which does not respond. If that host is lost, choose Unplanned.`;
  return undefined;
}

export function Begin({ group, query, warn }: GroupProps & { warn: (warnings: string[]) => void }) {
  const unplanned = query.has("kind") ? query.get("kind") === "unplanned" : query.has("at");
  const [kind, setKind] = useState<Kind>(unplanned ? "unplanned" : "test");
  const [at, setAt] = useState(query.get("at") ?? "latest");
  const [node, setNode] = useState("");
  const [hydrate, setHydrate] = useState(false);
  const [boot, setBoot] = useState(true);
  const typed = usePoint(at, group.epoch);
  const point = useLoad(
    (o) => api.resolvePoint({ group: group.id, point: typed() }, o),
    [group.id, at],
    [group.committed?.lsn],
  );
  const here = site.value?.node?.name ?? "";
  const others = site.value?.cluster.filter(({ self, state }) => !self && state === NodeState.active) ?? [];
  const refusal = obstacle(group, kind);
  // The very write that the operator was shown; but the newest is that of the last moment.
  const exact = kind === "planned" || at === "latest" ? "latest" : point.value?.point;
  const checked = kind !== "test" && exact && !refusal && !noMajority.value;
  const checks = usePreflight(group, checked ? { kind: `${kind}-failover`, node, noMachine: !boot } : undefined, exact);

  function start() {
    const request = { group: group.id, node, hydrate, noMachine: !boot };
    function started(warnings: string[]) {
      warn(warnings);
      scrollTo(0, 0);
    }
    if (kind === "planned") return prepare("plannedFailover", request, ({ warnings }) => started(warnings));
    const atPoint = { ...request, point: pointSpec(exact ?? at) };
    if (kind === "test") return prepare("testFailover", atPoint, () => started([]));
    return prepare("unplannedFailover", atPoint, ({ powerOff }) => started(powerOff ? [powerOff.text] : []));
  }

  const options = underAttack(group) ? { ...kinds, planned: { ...kinds.planned, text: keepsAttack } } : kinds;
  const chosen = kind !== "planned" && (
    <Answer of={point}>
      {(p) => (
        <>
          <p>
            <StateOf time={p.time} point={p.point} />.
            {p.check && !p.check.notRun && ` Its recovery check ${p.check.passed ? "passed" : "FAILED"}.`}
            {p.laterWrites > 0n && ` The site has ${plural(p.laterWrites, "later write")}.`}
            {p.reason && ` ${sentence(p.reason)}.`}
          </p>
          <Warnings of={p.warnings} />
        </>
      )}
    </Answer>
  );
  const advice = <Advice group={group} kind={kind} />;
  const preflight = <Preflight of={checks} shown={point.value?.warnings} />;
  const outlook = (
    <>
      {advice}
      <Consequences of={checks.value?.consequences ?? []} />
      {preflight}
    </>
  );
  return (
    <Card title="Start a failover">
      <Choice label="Kind of failover" options={options} value={kind} onChange={setKind} />
      <div class="columns begin">
        <div class="stack">
          {kind !== "planned" && <PointPicker group={group.id} at={at} onChange={setAt} />}
          {chosen}
          <label class="field">
            Open the disks on
            <select value={node} onChange={(event) => setNode(event.currentTarget.value)}>
              <option value="">{here} (this node)</option>
              {others.map(({ id, alive }) => (
                <option key={id} disabled={!alive}>
                  {id}
                </option>
              ))}
            </select>
          </label>
          <label class="option">
            <input type="checkbox" checked={hydrate} onChange={(event) => setHydrate(event.currentTarget.checked)} />{" "}
            Copy the disks to that node in the background
          </label>
          {group.machine && (
            <label class="option">
              <input type="checkbox" checked={boot} onChange={(event) => setBoot(event.currentTarget.checked)} /> Start
              the VM
            </label>
          )}
        </div>
        <div class="stack">
          <div>
            <h3>What will happen</h3>
            <Course group={group} kind={kind} node={node || here} boots={boot && !!group.machine} />
          </div>
          {noMajority.value ? <NoMajority /> : refusal ? <Notice tone="warn">{refusal}</Notice> : outlook}
        </div>
      </div>
      <div class="row end">
        <Action
          key={kind}
          label={`Start ${kind} failover`}
          title={`Move production of ${group.id} to ${node || here}`}
          kind={kind === "unplanned" ? "danger" : "primary"}
          name={group.id}
          disabled={!!refusal || checks.value?.ready === false || (kind !== "planned" && !(at.trim() && point.value))}
          call={start}
        >
          {kind !== "test" && (
            <>
              {chosen}
              {advice}
              {preflight}
            </>
          )}
        </Action>
      </div>
    </Card>
  );
}
