// The evidence that a group can be recovered: recovery checks, and comparisons of the two sites.
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import { useState } from "preact/hooks";
import { api } from "../api";
import { bytes, duration, position, seconds, sentence } from "../format";
import type { Group } from "../gen/admin/v1/admin_pb";
import type { Verification } from "../gen/admin/v1/verify_pb";
import type { GroupProps } from "../group";
import { every } from "../live";
import { useLoad } from "../load";
import { href } from "../router";
import { may } from "../session";
import { Action } from "../ui/action";
import { Card, Progress, Table } from "../ui/layout";
import { Answer, Badge, Hint, Loading, Notice, Problem } from "../ui/notice";
import { Time, took } from "../ui/time";
import { check, type Outcome, OutcomeNotice, TaskButton, verify } from "./tasks";

const blockBytes = 4096n;

export function Checks({ group }: GroupProps) {
  return (
    <>
      <RecoveryChecks group={group} />
      <Verifications group={group} />
    </>
  );
}

function RecoveryChecks({ group }: { group: Group }) {
  const answer = useLoad((o) => api.listChecks({ group: group.id }, o), [group.id], [group.lastCheck?.id]);
  const [outcome, setOutcome] = useState<Outcome>();
  return (
    <Card title="Recovery checks" actions={<TaskButton task={check} group={group} onDone={setOutcome} />}>
      <OutcomeNotice of={outcome} />
      <Answer of={answer}>
        {({ checks }) => (
          <Table
            rows={checks}
            limit={10}
            id={({ id }) => id}
            empty="No recovery point of this group has been checked yet."
            columns={{
              Time: ({ time }) => <Time at={time} />,
              Result: ({ passed, notRun }) => (
                <Badge tone={passed ? "good" : notRun ? "plain" : "bad"}>
                  {passed ? "Passed" : notRun ? "Not run" : "Failed"}
                </Badge>
              ),
              Check: ({ boot, script, node }) => `${boot ? "Boot" : script} on ${node}`,
              Point: (done) => <a href={href(["groups", group.id], { at: position(done) })}>{position(done)}</a>,
              "Opened in": ({ rto }) => duration(seconds(rto)),
            }}
          />
        )}
      </Answer>
    </Card>
  );
}

function Verifications({ group }: { group: Group }) {
  // The host reports the progress. While it is down, the group's status still has the last result.
  const answer = useLoad((o) => api.getVerify({ group: group.id }, o), [group.id], [every(2)]);
  const { status, history = [] } = answer.value ?? {};
  const compared = history.filter((past) => past.compared);
  const last = status?.last ?? group.verify?.last;
  const rows = last && !compared.some(({ finished }) => same(finished, last.finished)) ? [last, ...compared] : compared;
  const stop = <Action label="Stop verification" run={() => api.verify({ group: group.id, stop: true })} />;
  return (
    <Card
      title="Verifications"
      actions={status?.running ? may("operate") && stop : <TaskButton task={verify} group={group} />}
    >
      <Problem error={answer.error} />
      {status && (status.running || status.background) && (
        <div>
          {status.running ? "Verifying" : "Verifying in the background"}: {bytes(status.doneBlocks * blockBytes)} of{" "}
          {bytes(status.allBlocks * blockBytes)}
          <Progress label="Verification" done={status.doneBlocks} total={status.allBlocks} />
        </div>
      )}
      {status?.error && (
        <Notice tone="warn">
          <strong>{sentence(status.error)}</strong>
          <Hint text={status.hint} />
        </Notice>
      )}
      {!answer.value && !answer.error && !last ? (
        <Loading />
      ) : (
        <Table
          rows={rows}
          limit={10}
          id={({ finished }) => `${finished?.seconds}.${finished?.nanos}`}
          empty="The disks at the two sites have not been compared yet."
          columns={{
            Finished: ({ finished }) => <Time at={finished} />,
            Result: (past) => <Result of={past} />,
            Compared: ({ blocks }) => bytes(blocks * blockBytes),
            Duration: ({ started, finished }) => took(started, finished),
          }}
        />
      )}
    </Card>
  );
}

const same = (a?: Timestamp, b?: Timestamp) => a?.seconds === b?.seconds && a?.nanos === b?.nanos;

function Result({ of: { differingBlocks, unsettledBlocks } }: { of: Verification }) {
  if (differingBlocks) return <Badge tone="bad">{bytes(differingBlocks * blockBytes)} differ</Badge>;
  return (
    <>
      <Badge tone="good">Equal</Badge>
      {unsettledBlocks > 0n && <small>except for {bytes(unsettledBlocks * blockBytes)} that kept changing</small>}
    </>
  );
}
