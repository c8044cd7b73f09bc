// The frame of a group's pages.
import { useState } from "preact/hooks";
import { condition, silentHosts } from "../contact";
import { bytes, duration, setting, who } from "../format";
import type { Group } from "../gen/admin/v1/admin_pb";
import { allows, atOneSite, atSecondary, missesTarget, rpo, shutdownNotice, writer } from "../group";
import { groups } from "../live";
import { href, route } from "../router";
import { GroupState } from "../states";
import { Action } from "../ui/action";
import { Heading, Progress, Tabs } from "../ui/layout";
import { Notice } from "../ui/notice";
import { Reasons, State } from "../ui/state";
import { Ago } from "../ui/time";
import { Verified } from "../ui/verified";
import { Checks } from "./checks";
import { Settings } from "./disks/page";
import { Failover } from "./failover/page";
import { Files } from "./files/page";
import { fixButtons } from "./remedy";
import { Retention } from "./retention";
import { UnfinishedRollback } from "./rollback";
import { SilentHosts } from "./silent";
import { SuspicionBanner, useSuspicions } from "./suspicion";
import { bookmark, type Outcome, OutcomeNotice, pause, TaskButton } from "./tasks";
import { Timeline } from "./timeline";
import { Undo } from "./undo";
import { Way } from "./way";

const pages = { Timeline, Failover, Files, Undo, Checks, Retention, Settings };
const tabs = Object.keys(pages) as (keyof typeof pages)[];

/** Reasons of a group's health of which the page Failover says more. */
const ofFailover = ["job", "commit-pending", "failed-over"];

export function GroupPage({ name, tab }: { name: string; tab?: string }) {
  const group = groups.value?.get(name);
  const [outcome, setOutcome] = useState<Outcome>();
  const suspicions = useSuspicions(name);
  if (!group)
    return (
      <Heading title={name}>
        <p>
          This site has no group of this name. <a href="#/">See all groups</a>
        </p>
      </Heading>
    );
  const current = tabs.find((title) => title.toLowerCase() === tab) ?? "Timeline";
  const Page = pages[current];
  const { query } = route.value;
  const at = query.get("at"); // the chosen point goes along to the other tabs
  const banner = current !== "Failover" && !atSecondary(group) && silentHosts.value.has(group.source);
  const shutdown = shutdownNotice(group);
  const toldElsewhere = [
    ...(current === "Failover" ? ofFailover : banner ? ["silent", "host-lost"] : []),
    ...(suspicions.length ? ["mass-encryption"] : []),
    ...(group.rollback ? ["rollback-unfinished", ...ofFailover] : []),
  ];
  return (
    <>
      <Heading
        title={name}
        actions={
          <>
            {!atSecondary(group) && <TaskButton task={bookmark} group={group} onDone={setOutcome} />}
            {fixButtons(group) ?? (allows(group, "Pause") && <Pause group={group} />)}
          </>
        }
      >
        <State of={group.health?.level} />
        <span>
          {condition(group)} · production on {writer(group)}, {atSecondary(group) ? "secondary" : "primary"} site
          {group.machine && ` · ${group.machine.server ? "server" : "VM"} ${group.machine.state}`}
        </span>
        {atOneSite(group) ? (
          <strong class="tinted warn">New writes are at one site only</strong>
        ) : (
          <strong class={missesTarget(group) ? "tinted warn" : undefined}>RPO {rpo(group)}</strong>
        )}
        {!!group.rpoTargetSeconds && <span>target {setting(group.rpoTargetSeconds)}</span>}
        {!!group.capture?.intervalSeconds && <span>snapshot every {setting(group.capture.intervalSeconds)}</span>}
        <Verified group={group} />
        <a href={href(["events"], { object: `group/${name}` })}>Event log</a>
      </Heading>
      <OutcomeNotice of={outcome} />
      <UnfinishedRollback group={group} onDone={setOutcome} />
      {banner && <SilentHosts host={group.source} />}
      {suspicions.map((suspicion) => (
        <SuspicionBanner key={suspicion.number} suspicion={suspicion} />
      ))}
      <Reasons of={group.health?.reasons.filter(({ code }) => !toldElsewhere.includes(code))} />
      <Reasons of={shutdown && [shutdown]} />
      <Standing group={group} />
      <Scan group={group} />
      <Way group={group} />
      <Tabs
        label="Group"
        current={current}
        links={{
          Timeline: href(["groups", name], at ? { at } : {}),
          Failover: href(["groups", name, "failover"], at ? { at, kind: "test" } : {}),
          Files: href(["groups", name, "files"], at ? { at } : {}),
          Undo: href(["groups", name, "undo"], at ? { at } : {}),
          Checks: href(["groups", name, "checks"]),
          Retention: href(["groups", name, "retention"]),
          Settings: href(["groups", name, "settings"]),
        }}
      />
      <Page group={group} query={query} />
    </>
  );
}

/** Who has stopped the replication, and why. */
function Standing({ group: { state, standing } }: { group: Group }) {
  if (!standing?.by || (state !== GroupState.paused && state !== GroupState.unprotected)) return null;
  return (
    <Notice tone="plain">
      {state} by {who(standing.by)}, <Ago at={standing.since} />
      {standing.reason && (
        <>
          : <q>{standing.reason}</q>
        </>
      )}
    </Notice>
  );
}

/** The progress of a comparison or copy of a captured machine's disks. */
function Scan({ group }: { group: Group }) {
  const scan = group.capture?.scan;
  if (!scan) return null;
  return (
    <p class="muted">
      The host is reading the disks in full: {bytes(scan.doneBytes)} of {bytes(scan.totalBytes)}
      {scan.remainingSeconds > 0 && `, about ${duration(scan.remainingSeconds)} left`}.{" "}
      <Progress label="Disks read" done={scan.doneBytes} total={scan.totalBytes} />
    </p>
  );
}

function Pause({ group }: { group: Group }) {
  return (
    <Action label={pause.label} name={group.id} run={(fields) => pause.run(group, fields)}>
      <pause.Form groups={[group]} />
    </Action>
  );
}
