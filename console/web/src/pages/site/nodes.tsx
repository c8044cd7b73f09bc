// The nodes: new ones, their disks, repair and scrub.
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import { useState } from "preact/hooks";
import { api } from "../../api";
import { bytes, duration, plural, sentence } from "../../format";
import type { ClusterNode, Repair, Scrub, ScrubResponse } from "../../gen/admin/v1/admin_pb";
import { changed, heard, site } from "../../live";
import { useLoad } from "../../load";
import { may } from "../../session";
import { NodeState } from "../../states";
import { Action } from "../../ui/action";
import { Card, Facts, Progress, Table } from "../../ui/layout";
import { Badge, Hint, Notice } from "../../ui/notice";
import { State } from "../../ui/state";
import { Ago } from "../../ui/time";
import { Approval, waits } from "./hosts";
import { AddNode, JoinCommand, type Joining } from "./tokens";

export function Nodes({ nodes }: { nodes: ClusterNode[] }) {
  return (
    <>
      <Members count={nodes.length} />
      <div class="columns">
        {nodes.map((node) => (
          <NodeCard key={node.id} node={node} />
        ))}
      </div>
    </>
  );
}

function Members({ count }: { count: number }) {
  const [joining, setJoining] = useState<Joining>();
  const hosts = useLoad((o) => api.listHosts({}, o), [], [changed.hosts.value]).value?.hosts ?? [];
  return (
    <Card title="Nodes" actions={may("operate") && <AddNode onCreated={setJoining} />}>
      <p>
        The site has {plural(count, "node")}.{count < 3 && " It needs three to keep working when one fails."}
      </p>
      {joining && <JoinCommand of={joining} onClose={() => setJoining(undefined)} />}
      <Table
        rows={hosts.filter((host) => host.role === "target" && waits(host))}
        id={({ name, key }) => name + key}
        columns={{
          "New node": ({ name }) => <strong>{name}</strong>,
          "Joined from": ({ joinedFrom }) => joinedFrom,
          State: (host) => <Approval host={host} />,
        }}
      />
    </Card>
  );
}

function NodeCard({ node }: { node: ClusterNode }) {
  const { id, freeBytes, sizeBytes } = node;
  // Another node is asked only on demand: the request counts as an action, and is recorded.
  const [remote, setRemote] = useState<ScrubResponse & { at?: Timestamp }>();
  const ask = async (now: boolean) => setRemote({ ...(await api.scrub({ node: id, now })), at: heard.peek() });
  const { repair, scrub } = (node.self ? site.value?.healing : remote) ?? {};
  return (
    <Card
      title={`Node ${id}`}
      actions={
        <>
          {node.leader && <Badge tone="info">Leader</Badge>}
          <State of={node.failed ? "failed" : node.alive || node.state === NodeState.invited ? node.state : "down"} />
        </>
      }
    >
      {node.failed && (
        <Notice tone="bad">
          <strong>{sentence(node.failed)}</strong>
          <Hint text={node.failedHint} />
        </Notice>
      )}
      <Facts
        of={{
          Address: [node.address, node.domain].filter(Boolean).join(", in "),
          "Last contact": !node.alive && <Ago at={node.lastContact} />,
          Disk: freeBytes !== undefined && (
            <>
              <span class={node.room && "tinted bad"}>
                {bytes(freeBytes)} free of {bytes(sizeBytes)}
              </span>
              <Progress label="Disk in use" done={sizeBytes - freeBytes} total={sizeBytes} />
            </>
          ),
          Stores: `${bytes(node.shardBytes)} in ${plural(node.shards, "shard")}, receives ${plural(node.groups.length, "group")}`,
          "Shards moving":
            node.shardsComing + node.shardsGoing > 0n &&
            `${plural(node.shardsComing, "shard")} in, ${node.shardsGoing} out`,
          Repair: repair && <Repairing repair={repair} />,
          Scrub: scrub && <Scrubbing scrub={scrub} />,
        }}
      />
      <div class="row">
        <Action label="Scrub now" local disabled={!node.alive} run={() => ask(true)} />
        {!node.self && (
          <Action label="Show repair and scrub status" local disabled={!node.alive} run={() => ask(false)} />
        )}
        {!node.self && remote && (
          <small>
            Updated <Ago at={remote.at} />
          </small>
        )}
      </div>
    </Card>
  );
}

function Repairing({ repair }: { repair: Repair }) {
  if (!repair.missingSegments) return <>Nothing to rebuild</>;
  return (
    <>
      {plural(repair.missingSegments, "segment")} to rebuild, {bytes(repair.missingBytes)}
      {repair.etaSeconds !== undefined && `, about ${duration(repair.etaSeconds)}`}
      <small>{repair.lastError || repair.pace}</small>
    </>
  );
}

function Scrubbing({ scrub }: { scrub: Scrub }) {
  const found = scrub.running ? scrub.found : scrub.lastFound;
  const findings = `${found?.rotten ?? 0} corrupt, ${found?.missing ?? 0} missing`;
  if (scrub.running)
    return (
      <>
        Pass {String(scrub.pass)} in progress: {findings}
        <Progress label="Scrub" done={scrub.doneBytes} total={scrub.totalBytes} />
      </>
    );
  if (!scrub.rate) return <>Disabled</>;
  return scrub.finished ? (
    <>
      Pass {String(scrub.pass)} finished <Ago at={scrub.finished} />: {findings}
    </>
  ) : (
    <>Not run yet</>
  );
}
