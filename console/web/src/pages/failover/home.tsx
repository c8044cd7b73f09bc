// After the commit: reverse replication, then failback.
import { prepare } from "../../call";
import { bytes } from "../../format";
import type { Group, Reverse } from "../../gen/admin/v1/admin_pb";
import { allows, flushedTo, placed, writer } from "../../group";
import { Action } from "../../ui/action";
import { Card, Facts, Progress } from "../../ui/layout";
import { Hint, Notice } from "../../ui/notice";
import { ProductionDisks } from "./disks";
import { Preflight, usePreflight } from "./preflight";
import { FailBackVM } from "./vmware";

export function Home({ group, warn }: { group: Group; warn: (warnings: string[]) => void }) {
  const { id, source } = group;
  const possible = allows(group, "PlannedFailover") && !group.job;
  const checks = usePreflight(group, possible ? { kind: "failback" } : undefined);
  return (
    <Card title="Return to the primary site">
      <p>Production is on {writer(group)}, at the secondary site.</p>
      <Facts of={{ "Flushed writes": flushedTo(group) }} />
      <ProductionDisks group={group} />
      {allows(group, "ReverseReplicate") ? (
        <Notice tone="warn">
          <strong>New writes exist only at this site.</strong> Replicate back as soon as {source} is running.
        </Notice>
      ) : (
        <CatchingUp source={source} reverse={group.reverse} />
      )}
      <div class="row">
        {group.vmwareGuest && <FailBackVM group={group} warn={warn} />}
        {allows(group, "ReverseReplicate") && (
          <Action
            label="Replicate back"
            kind="primary"
            name={id}
            call={() => prepare("reverseReplicate", { group: id })}
          >
            <p>
              The disks of {source} are overwritten where they differ from production. Writes that only {source} has are
              first saved on that host, so they can still be recovered.
            </p>
          </Action>
        )}
        <Action
          label="Fail back"
          title={`Move production of ${id} to ${source}`}
          kind="primary"
          name={id}
          disabled={!possible}
          call={() => prepare("failback", { group: id }, ({ warnings }) => warn(warnings))}
        >
          <p>
            When {source} has caught up, the disks on {writer(group)} close and {source} accepts writes again.
          </p>
          <Notice tone="warn">
            {placed(group)
              ? `If the VM is running, it is shut down first and started again on ${source}.`
              : `First stop the applications on ${writer(group)} and unmount the disks.`}
          </Notice>
          <Preflight of={checks} />
        </Action>
      </div>
    </Card>
  );
}

function CatchingUp({ source, reverse }: { source: string; reverse?: Reverse }) {
  if (!reverse?.connected)
    return (
      <Notice tone="warn">
        <strong>Reverse replication is not connected to {source}.</strong>
        <Hint text={reverse?.lastError ?? ""} />
      </Notice>
    );
  if (reverse.inSync)
    return (
      <Notice tone="good">
        <strong>{source} is in sync.</strong> Its disks are verified, so a failback will be quick.
      </Notice>
    );
  const { proof } = reverse;
  if (proof?.error)
    return (
      <Notice tone="warn">
        <strong>The disks of {source} could not be verified against production.</strong>
        <Hint text={proof.error} />
      </Notice>
    );
  // How much differs is unknown until the disks are compared.
  if (proof?.step === "differences")
    return (
      <div>
        Comparing the disks of {source} with production. It has received {bytes(reverse.bytesCopied)} so far.
        <Progress label="Reverse replication" done={proof.doneBlocks} total={proof.allBlocks} />
      </div>
    );
  if (proof?.allBlocks)
    return (
      <div>
        Verifying that the disks of {source} match production.
        <Progress label="Verification" done={proof.doneBlocks} total={proof.allBlocks} />
      </div>
    );
  return (
    <div>
      {source} has received {bytes(reverse.bytesCopied)} of the {bytes(reverse.bytesToCopy)} that differed.
      <Progress label="Reverse replication" done={reverse.bytesCopied} total={reverse.bytesToCopy} />
    </div>
  );
}
