// Suspicions of mass encryption: the banner of a group, and the warning about a chosen point.
import { api } from "../api";
import { prepare } from "../call";
import { bytes, plural } from "../format";
import type { Suspicion } from "../gen/admin/v1/suspicion_pb";
import { changed } from "../live";
import { useLoad } from "../load";
import { href } from "../router";
import { may } from "../session";
import { SuspicionState } from "../states";
import { Action } from "../ui/action";
import { Warnings } from "../ui/point";
import { Time } from "../ui/time";

/** The suspicions that no one has closed, of one group or, with an empty name, of all. */
export function useSuspicions(group: string): Suspicion[] {
  const all = useLoad((o) => api.listSuspicions({ group }, o), [group], [changed.policies.value, changed.jobs.value])
    .value?.suspicions;
  return all?.filter(({ closed }) => !closed) ?? [];
}

export function SuspicionBanner({ suspicion }: { suspicion: Suspicion }) {
  const { group, number, cleanPoint, keptUntil, replacedBytes, randomFiles, lostHeaders } = suspicion;
  const open = suspicion.state === SuspicionState.open;
  const close = (falseAlarm: boolean) => prepare("closeSuspicion", { group, number, falseAlarm });
  return (
    <section class={`notice ${open ? "bad" : "warn"} stack banner`} aria-label={`Suspicion ${number}`}>
      <h2>
        <strong role="alert">
          {open ? "Ransomware may be encrypting these disks" : "A failover has left the suspicious writes behind"}
        </strong>
      </h2>
      <p>
        Writes that look like mass encryption were detected at <Time at={suspicion.detected} />.
        {replacedBytes > 0n && ` Random data replaced about ${bytes(replacedBytes)}.`}
        {randomFiles > 0n && ` Random data filled about ${plural(randomFiles, "small file")}.`}
        {lostHeaders > 0n && ` Random data replaced the headers of about ${plural(lostHeaders, "file")}.`}
      </p>
      <p>
        The last clean point is estimated to be {cleanPoint}, from <Time at={suspicion.cleanTime} />.{" "}
        {keptUntil ? (
          <>
            It is pinned until <Time at={keptUntil} />.
          </>
        ) : (
          "No automatic pin keeps it."
        )}
        {open && " Isolate the host, then check the files in a test failover."}
      </p>
      <div class="row">
        <a class="button" href={href(["groups", group], { at: cleanPoint })}>
          Show the clean point
        </a>
        {may("operate") && (
          <>
            <Action label="Mark as resolved" name={group} call={() => close(false)}>
              <p>Do this after you have recovered. The alert ends and the pin stays.</p>
            </Action>
            <Action label="Dismiss as a false alarm" name={group} call={() => close(true)}>
              <p>
                The alert ends, and the clean point is released. For 90 days, similar writes to this group raise no
                alarm.
              </p>
            </Action>
          </>
        )}
      </div>
    </section>
  );
}

function isSuspect(point: string, { state, cleanPoint, detectedPoint }: Suspicion): boolean {
  const [epoch = 0, lsn = 0] = point.split(":").map(Number);
  const [cleanEpoch = 0, cleanLSN = 0] = cleanPoint.split(":").map(Number);
  // After a failover to the clean point, the new epoch does not have the suspicious writes.
  const bypassed = state !== SuspicionState.open && epoch > parseInt(detectedPoint);
  return epoch >= cleanEpoch && lsn > cleanLSN && !bypassed;
}

/** Warns of each point, given as EPOCH:LSN, that is later than the clean point of its group. */
export function SuspectPoints({ of }: { of: { group: string; point?: string }[] }) {
  const suspicions = useSuspicions(of.length === 1 ? (of[0]?.group ?? "") : "");
  const warnings = of.flatMap(({ group, point }) => {
    const found = point && suspicions.find((suspicion) => suspicion.group === group && isSuspect(point, suspicion));
    return found
      ? `this point of ${group} may contain files that ransomware has encrypted. The last clean point is estimated to be ${found.cleanPoint}.`
      : [];
  });
  return <Warnings of={warnings} />;
}
