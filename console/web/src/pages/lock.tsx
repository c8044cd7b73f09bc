// A group's retention lock.
import { api } from "../api";
import { prepare } from "../call";
import { count, duration, seconds, setting, who } from "../format";
import type { RetentionLock } from "../gen/admin/v1/lock_pb";
import { useLoad } from "../load";
import { operands } from "../quote";
import { retentionText } from "../retention";
import { may } from "../session";
import { Action } from "../ui/action";
import { Field, text } from "../ui/field";
import { Card, Facts } from "../ui/layout";
import { Badge, Empty } from "../ui/notice";
import { Previewed } from "../ui/previewed";
import { Time } from "../ui/time";

export function Lock({ group, lock }: { group: string; lock?: RetentionLock }) {
  const actions = may("operate") && (
    <>
      {lock?.graceLeft && <Withdraw group={group} firm={seconds(lock.firmPeriod)} />}
      <SetLock group={group} extend={!!lock} />
    </>
  );
  return (
    <Card title="Retention lock" actions={actions}>
      {lock ? (
        <LockFacts lock={lock} />
      ) : (
        <Empty>This group is not locked. A lock keeps recovery points even if an intruder tries to delete them.</Empty>
      )}
    </Card>
  );
}

function LockFacts({ lock }: { lock: RetentionLock }) {
  const firm = seconds(lock.firmPeriod);
  return (
    <Facts
      of={{
        Period: setting(seconds(lock.period)),
        State: lock.graceLeft ? (
          <>
            <Badge tone="warn">Grace period</Badge>
            <small>
              {firm ? `Firm for ${setting(firm)}. The extension can` : "Can"} be withdrawn for another{" "}
              {duration(seconds(lock.graceLeft))}
            </small>
          </>
        ) : (
          <>
            <Badge tone="good">Firm</Badge>
            <small>No one can withdraw it</small>
          </>
        ),
        Locks: retentionText(lock.policy),
        "Locked points": (
          <>
            {count(lock.points)}
            {lock.oldest && (
              <small>
                since <Time at={lock.oldest} />
              </small>
            )}
          </>
        ),
        "Set by": who(lock.by),
        "Last point is unlocked in": lock.points > 0n && lock.deletableIn && duration(seconds(lock.deletableIn)),
      }}
    />
  );
}

function SetLock({ group, extend }: { group: string; extend: boolean }) {
  const max = useLoad((o) => api.getLockSettings({}, o), []).value?.max;
  const period = (fields: FormData) => text(fields, "period").replace(/\s+/g, "");
  return (
    <Previewed
      label={extend ? "Extend lock" : "Lock retention"}
      title={`Lock the retention of ${group}`}
      form="lock"
      kind="primary"
      preview={(fields) => api.lockRetention({ group, period: period(fields), dryRun: true })}
      show={({ lock: next }) => next && <LockFacts lock={next} />}
      name={() => group}
      call={(fields) => prepare("lockRetention", { group, period: period(fields) })}
      command={(fields) => ["retention", "lock", ...operands(group, period(fields))]}
    >
      <Field
        label="Period"
        name="period"
        required
        help={`How long each point stays locked, such as 14d.${seconds(max) ? ` This site allows up to ${setting(seconds(max))}.` : ""}`}
      />
    </Previewed>
  );
}

function Withdraw({ group, firm }: { group: string; firm: number }) {
  return (
    <Action
      label="Withdraw lock"
      title={`Withdraw the lock of ${group}`}
      name={group}
      run={() => api.unlockRetention({ group })}
      command={() => ["retention", "unlock", ...operands(group)]}
    >
      <p>
        {firm
          ? `The extension is withdrawn. The firm lock of ${setting(firm)} stays.`
          : "The group's recovery points can be deleted again."}
      </p>
    </Action>
  );
}
